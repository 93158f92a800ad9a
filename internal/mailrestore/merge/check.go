package merge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/objstore/quota"
)

const (
	cryptMagic     = "CRYPTED\x03\x07"
	maxCryptHeader = 512 // includes the header of an sdbox file
)

var errFolderKey = errors.New("mail_crypt has encrypted mail with a key that this folder lacks; " +
	"the key is in the mail_attribute_dict of that time, so restore a copy of the account from a backup with --account and --to")

// check strikes the unreadable messages from the plan, and refuses a plan that would do harm.
func (p *Plan) check(ctx context.Context) error {
	if len(p.mail()) == 0 {
		return nil
	}
	if err := p.checkClosed(); err != nil {
		return err
	}
	if err := p.checkAccess(ctx); err != nil {
		return err
	}
	if err := p.checkLayout(ctx); err != nil {
		return err
	}
	if err := p.checkFolders(ctx); err != nil {
		return err
	}
	if p.DryRun || !p.Tree.Salvage {
		p.readSources(ctx)
	}
	if p.user == nil {
		return nil
	}
	if err := p.checkKeys(ctx); err != nil {
		return err
	}
	// To count a dbox that lacks files, Dovecot would remove them from its index.
	if slices.ContainsFunc(p.mail(), (*job).IsMessage) {
		p.quotas = p.Sequence.DovecotQuotas(ctx, p.user.Runner)
		return p.quotas.CheckRoom(p.maildirAmount())
	} else if p.user.HasMail() {
		return nil
	}
	var files []*File
	for _, j := range p.mail() {
		files = append(files, j.File)
	}
	return p.Sequence.checkDovecotQuota(ctx, p.user.Runner, files)
}

func (p *Plan) maildirAmount() (sum quota.Amount) {
	for _, j := range p.mail() {
		if j.replaces != nil {
			sum.Bytes += j.Attr.Size - min(j.Attr.Size, j.replaces.Attr.Size)
		} else if j.IsMessage() {
			sum.Add(quota.Amount{Bytes: max(j.Attr.Size, statedSize(j.name)), Files: 1})
		}
	}
	return sum
}

// statedSize returns the largest size in a message's name, or 0. Dovecot's quota counts
// the text before its compression, and often with two bytes for each line end.
func statedSize(name string) (size uint64) {
	for field := range strings.SplitSeq(maildir.SizeFields(name), ",") {
		_, digits, _ := strings.Cut(field, "=")
		stated, _ := strconv.ParseUint(digits, 10, 32) // another field is 0
		size = max(size, stated)
	}
	return size
}

// readSources reads each message to its end.
func (p *Plan) readSources(ctx context.Context) {
	for _, batch := range mailmerge.Batches(p.mail(), func(j *job) uint64 { return j.Attr.Size }) {
		mailmerge.ReadBatch(batch, func(j *job) {
			j.err = j.Offer().EachRun(ctx, func(data []byte, off uint64) error {
				if header := data[:min(len(data), maxCryptHeader)]; off == 0 && maildir.IsMessagePath(j.Path()) && bytes.Contains(header, []byte(cryptMagic)) {
					j.header = bytes.Clone(header)
				}
				return nil
			})
		})
	}
}

// checkKeys refuses mail that Dovecot could not decrypt. It deletes a folder's keys with the folder.
func (p *Plan) checkKeys(ctx context.Context) error {
	byFolder := map[string][]*job{}
	for _, j := range p.mail() {
		source, dir := j.Folder(), j.dir
		if j.IsMessage() {
			dir = filepath.Dir(dir)
		}
		// After rm, the trash returns a folder with its GUID, under which Dovecot still has the keys.
		returnsWhole := p.Tree.HasIndexes && dir == source.Path && source.Removed() && !source.ByServer
		if j.header == nil {
			continue
		}
		if !returnsWhole || j.imported != nil || p.Live.Exists(dir, ".") {
			byFolder[dir] = append(byFolder[dir], j)
		}
	}
	if len(byFolder) == 0 {
		return nil
	}
	if p.user.Edited != "" { // the edit may have removed the plugin, so that doveadm would take the files for damaged
		return dovecot.NotReloaded(p.user.Edited)
	}
	if uses, err := p.user.UsesFolderKeys(ctx); err != nil || !uses {
		return err
	}
	for dir, jobs := range byFolder {
		if jobs[0].imported != nil {
			return fmt.Errorf("mail_crypt has encrypted the mail of %q with the folder's key, and Dovecot cannot import such a file; its setting %s allows no other way",
				dir, p.user.Why(dovecot.ReturnMail))
		}
		keys, err := p.user.FolderKeys(ctx, dir)
		if err != nil {
			return err
		}
		for _, j := range jobs {
			if !slices.ContainsFunc(keys, func(id []byte) bool { return bytes.Contains(j.header, id) }) {
				return fmt.Errorf("%q: %w", dir, errFolderKey)
			}
		}
	}
	return nil
}
