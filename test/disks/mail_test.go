//go:build scale

package disks

import (
	"fmt"
	"path/filepath"
)

const (
	domains    = 10
	largeEvery = 997 // one message in so many goes to the data pool
	largeSize  = 256 << 10

	// maxAccounts makes one message for each account exceed one flush of the OSD, so that
	// the messages of an account are not neighbors on the disk.
	maxAccounts = 10_000
)

// mail is the content of an aged store. Its messages go to the accounts in turn.
type mail struct{ messages int }

func (m mail) accounts() int { return min(maxAccounts, m.messages/10) }

func (m mail) bytes() (n int64) {
	for i := range m.messages {
		n += int64(bodySize(i))
	}
	return n
}

func (m mail) path(root string, message int) string {
	return filepath.Join(maildir(root, message%m.accounts()), "cur", messageName(message))
}

func domainName(account int) string  { return fmt.Sprintf("domain%d.example", account%domains) }
func accountName(account int) string { return fmt.Sprint("user", account) }

func maildir(root string, account int) string {
	return filepath.Join(root, domainName(account), accountName(account))
}

func messageName(i int) string {
	return fmt.Sprintf("%d.M%06dP4242.mail.example,S=%d:2,S", 1700000000+i, i*7919%1000000, bodySize(i))
}

func bodySize(message int) int {
	if message%largeEvery == 0 {
		return largeSize
	}
	return *minBody + message*7919%*minBody
}
