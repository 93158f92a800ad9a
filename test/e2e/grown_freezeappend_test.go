package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/wait"
)

// appendedFolder is a Maildir inbox in which the frozen host is usually assigning a UID.
type appendedFolder struct {
	*flaggedFolder

	mu       sync.Mutex
	appended []appendedMessage
}

// appendedMessage has what the server has acknowledged.
type appendedMessage struct {
	uid     imap.UID
	text    string
	flagged bool
}

func newAppendedFolder(g *grownSite) *appendedFolder {
	g.servers["s1"].account(g.t, "freeze.test", "frank", vmailID)
	return &appendedFolder{flaggedFolder: &flaggedFolder{g: g, user: "frank@freeze.test"}}
}

// keepAppending runs until ctx ends. Like a mail program, it keeps its session after a few errors.
func (f *appendedFolder) keepAppending(ctx context.Context, s *grownServer) {
	for wait.Sleep(ctx, 50*time.Millisecond) == nil {
		_ = f.session(f.g.ctx, s, func(c *imapclient.Client) error { // a freeze may end the session
			for failures := 0; failures < 5 && ctx.Err() == nil; {
				if f.appendAndFlag(c) != nil {
					failures++
				}
			}
			return nil
		})
	}
}

func (f *appendedFolder) appendAndFlag(c *imapclient.Client) error {
	text := fmt.Sprintf("Subject: %d\r\n\r\n", time.Now().UnixNano())
	cmd := c.Append("INBOX", int64(len(text)), nil)
	_, err := cmd.Write([]byte(text))
	if err := errors.Join(err, cmd.Close()); err != nil {
		return err
	}
	data, err := cmd.Wait()
	if err != nil {
		return err
	}
	err = storeFlags(c, imap.UIDSetNum(data.UID), imap.StoreFlagsAdd, imap.FlagFlagged)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.appended = append(f.appended, appendedMessage{data.UID, text, err == nil})
	return err
}

// wantAppended checks that the messages since the last call have their UIDs and flags. It then
// expunges all but a few, so that later rounds take no longer.
func (f *appendedFolder) wantAppended(s *grownServer) {
	const kept = 5
	ok(f.g.t, "the appended messages on "+s.name, f.session(f.g.ctx, s, func(c *imapclient.Client) error {
		found, err := c.Fetch(all(), &imap.FetchOptions{UID: true, Flags: true, BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
		if err != nil {
			return err
		}
		for _, want := range f.appended {
			i := slices.IndexFunc(found, func(m *imapclient.FetchMessageBuffer) bool { return string(m.FindBodySection(whole)) == want.text })
			if i < 0 {
				return fmt.Errorf("UID %d is lost", want.uid)
			}
			if got := found[i]; got.UID != want.uid || want.flagged && !slices.Contains(got.Flags, imap.FlagFlagged) {
				f.g.t.Errorf("the message %#v has UID %d and the flags %v", want, got.UID, got.Flags)
			}
		}
		var old imap.UIDSet
		for ; len(f.appended) > kept; f.appended = f.appended[1:] {
			old.AddNum(f.appended[0].uid)
		}
		if len(old) == 0 {
			return nil
		}
		return errors.Join(storeFlags(c, old, imap.StoreFlagsAdd, imap.FlagDeleted), c.Expunge().Close())
	}))
}
