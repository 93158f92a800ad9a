// Package audit names the audit log's entries for changes that do not pass through the
// monitors. The monitors record their own commands; see package monapi.
package audit

import "strings"

// ActorVariable names the environment variable with which the dashboard attributes a command to a token.
const ActorVariable = "PILLARBOX_ACTOR"

// Command is the leading words of an entry, separated by spaces.
type Command string

// The commands.
const (
	QuotaSet     Command = "quota set"
	Reload       Command = "reload"
	Restore      Command = "restore"
	TrashRestore Command = "trash restore"
	TrashPurge   Command = "trash purge"
	HoldExport   Command = "hold export"
	ImageCreate  Command = "image create"
	ImageClone   Command = "image clone"
	ImageResize  Command = "image resize"
	ImageRemove  Command = "image rm"
	KeyEncrypt   Command = "key encrypt"
	KeyRewrap    Command = "key rewrap"
	KeyForget    Command = "key forget"
	KeyCheckCopy Command = "key check-copy"
	BackupVerify Command = "backup verify"
	DestroyKeys  Command = "destroy-keys"
	Erase        Command = "erase"
	EraseCancel  Command = "erase cancel"
	Rollback     Command = "rollback"
	Import       Command = "import"
	Export       Command = "export"
	Migrate      Command = "migrate"

	AccountCreate Command = "account create"
	AccountRename Command = "account rename"
	AccountRemove Command = "account rm"

	// These enclose a job of the dashboard that changes an account. A killed job has only the first.
	StartJob Command = "start job"
	EndJob   Command = "end job"

	// These show mail to the holder of a token.
	SearchMail     Command = "search mail"
	ShowSubjects   Command = "show subjects"
	DownloadExport Command = "download export"
)

// Words returns the words of an entry with the given arguments.
func (c Command) Words(args ...string) []string { return append(strings.Fields(string(c)), args...) }
