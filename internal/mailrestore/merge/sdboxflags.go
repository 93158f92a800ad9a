package merge

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/doveadm"
)

// Only the index of an sdbox folder has the flags of its messages, and an expunge removes them. But Dovecot keeps
// an older state of the index, and a log of the changes since. A restore reads the flags from a copy of those in
// which the expunges have no effect. That works until Dovecot has rewritten the index twice, or has rebuilt it.
//
// The restore's own resync is such a rebuild, and must precede the setting of the flags. So they
// wait in marks, which Sequence.Finish applies, also after an interruption.

const (
	flagsMarkPrefix = ".temp.pillarbox-restore.flags."
	maxFlagsMark    = 64 << 20
)

const (
	olderIndexFile = maildir.IndexFile + ".backup"
	olderLogFile   = maildir.IndexLogFile + ".2"
)

// earlierFlags has the flags and keywords of the messages in sdbox folders, by UID.
type earlierFlags map[*Dir]map[uint32][]string

// of returns the flags of an sdbox message, and whether the index still has them. User is nil without Dovecot.
func (known earlierFlags) of(ctx context.Context, live Store, user *doveadm.User, f *File) (flags []string, found bool, _ error) {
	if user == nil {
		return nil, false, nil
	}
	if known[f.Dir] == nil {
		all, err := readEarlierFlags(ctx, live, user, f.Dir)
		if err != nil {
			return nil, false, fmt.Errorf("read the flags in the index of %q: %w", f.Dir.Path, err)
		}
		known[f.Dir] = all
	}
	flags, found = known[f.Dir][sdboxUID(f.Name)]
	return slices.Clone(flags), found, nil
}

// WithoutIndexRecord returns those paths of sdbox messages that their folders' indexes do not have, as after a rebuild.
func (m *Mount) WithoutIndexRecord(ctx context.Context, user *doveadm.User, paths []string) (lost []string, _ error) {
	known, dirs := earlierFlags{}, map[string]*Dir{}
	for _, path := range paths {
		dir := filepath.Dir(path)
		if dirs[dir] == nil {
			dirs[dir] = &Dir{Path: dir}
		}
		f := &File{Dir: dirs[dir]}
		f.Name = filepath.Base(path)
		_, found, err := known.of(ctx, m.Store, user, f)
		if err != nil {
			return nil, err
		}
		if !found {
			lost = append(lost, path)
		}
	}
	return lost, nil
}

// sdboxUID returns 0 for a file that is no message.
func sdboxUID(name string) uint32 {
	uid, _ := strconv.ParseUint(strings.TrimPrefix(name, maildir.SdboxPrefix), 10, 32)
	return uint32(uid)
}

// readEarlierFlags finds none in a damaged index. The mail must return all the same.
func readEarlierFlags(ctx context.Context, live Store, user *doveadm.User, d *Dir) (map[uint32][]string, error) {
	files := map[string][]byte{}
	for _, name := range []string{olderIndexFile, maildir.IndexFile, olderLogFile, maildir.IndexLogFile} { // no later file is older
		var text string
		var err error
		if !d.Removed() {
			text, err = live.Read(ctx, filepath.Join(d.Path, name), maxIndexLog)
		} else if f := d.controlFile(name); f != nil {
			text, err = f.Offer().Text(ctx, maxIndexLog)
		}
		if err != nil && !mailmerge.IsDamaged(err) {
			return nil, err
		} else if err == nil && text != "" {
			files[name] = []byte(text)
		}
	}
	all := map[uint32][]string{}
	for _, state := range []string{olderIndexFile, maildir.IndexFile} {
		if !logsContinue(files[state], files[olderLogFile], files[maildir.IndexLogFile]) {
			continue
		}
		index := map[string][]byte{
			maildir.IndexFile:    files[state],
			maildir.IndexLogFile: maildir.WithoutExpunges(files[maildir.IndexLogFile]),
			olderLogFile:         maildir.WithoutExpunges(files[olderLogFile]),
		}
		err := withFiles(index, func(dir string) error {
			found, _ := user.IndexFlags(ctx, dir)
			maps.Copy(all, found)
			return context.Cause(ctx)
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// findFlags gives an sdbox message that returns without its index the flags that it had.
func (p *Plan) findFlags(ctx context.Context, j *job) error {
	from := j.Dir
	hasIndex := from.Removed() && !from.ByServer && !from.unindexed
	folderReturns := p.DryRun || p.made[j.dir]
	if hasIndex && folderReturns {
		return nil
	}
	flags, found, err := p.flags.of(ctx, p.Store, p.user, j.File)
	if !p.KeepDeleted || p.ForRollback {
		flags = slices.DeleteFunc(flags, func(flag string) bool { return flag == `\Deleted` })
	}
	j.flags = strings.Join(flags, " ")
	if !found && err == nil {
		j.loseFlags(p, noteSdboxFlags)
	}
	return err
}

// dueFlags is an entry of a mark. The size and the time tell the file from a later message with its name.
type dueFlags struct {
	Path  string `json:"path"` // below the account
	Size  uint64 `json:"size"`
	Mtime int64  `json:"mtime"`
	Flags string `json:"flags"`
}

// markFlags follows Sequence.Adding.
func (s *Sequence) markFlags(ctx context.Context, account string, mail []*job) error {
	var due []dueFlags
	for _, j := range mail {
		if j.flags != "" {
			due = append(due, dueFlags{strings.TrimPrefix(j.target(), account+"/"), j.Attr.Size, j.Attr.Mtime, j.flags})
		}
	}
	if len(due) == 0 || s.dryRun {
		return nil
	}
	text, err := json.Marshal(due)
	if err != nil {
		return err
	}
	return s.mount.writeMark(ctx, account, flagsMarkPrefix+rand.Text(), string(text), s.began.UnixNano())
}

// applyFlags has Dovecot set the flags in an account's marks, and removes those.
func (s *Sequence) applyFlags(ctx context.Context, account string) error {
	entries, err := s.mount.Store.List(ctx, account)
	for _, e := range entries {
		if strings.HasPrefix(e.Name, flagsMarkPrefix) {
			err = errors.Join(err, s.applyFlagsMark(ctx, account, filepath.Join(account, e.Name)))
		}
	}
	return err
}

func (s *Sequence) applyFlagsMark(ctx context.Context, account, mark string) error {
	text, err := s.mount.Store.Read(ctx, mark, maxFlagsMark)
	if err != nil {
		return err
	}
	var due []dueFlags
	if err := json.Unmarshal([]byte(text), &due); err != nil {
		return fmt.Errorf("read %q: %w; to go on without these flags, delete it", mark, err)
	}
	folders := map[string]map[string][]uint32{}
	for _, d := range due {
		path := filepath.Join(account, filepath.Clean("/"+d.Path))
		file, err := s.mount.Store.Stat(ctx, path)
		if err != nil {
			return err
		} else if file == nil || file.Size != d.Size || file.Mtime != d.Mtime {
			continue
		}
		dir := filepath.Dir(path)
		if folders[dir] == nil {
			folders[dir] = map[string][]uint32{}
		}
		folders[dir][d.Flags] = append(folders[dir][d.Flags], sdboxUID(filepath.Base(path)))
	}
	for dir, uids := range folders {
		user, err := s.User(ctx, account)
		if err == nil {
			err = user.AddFlags(ctx, dir, uids)
		}
		if err != nil {
			return fmt.Errorf("the messages are restored, but not yet their flags; repeat the command, or delete %q to go on without them: %w", mark, err)
		}
	}
	return mailmerge.Remove(ctx, s.mount.Store, mark)
}
