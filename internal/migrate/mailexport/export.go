// Package mailexport writes the folders and Sieve scripts of accounts as one zip. The folders are mbox files, in the
// layout of Thunderbird's local folders. Package mailimport turns those into the same folders, flags and dates.
//
// Dovecot's description of a mailbox decides whether an export reads its files, or has doveadm read it.
// Either way, the zip has each folder as it was at one moment, without the messages that the user deletes before they are read.
package mailexport

import (
	"archive/zip"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/migrate/mailimport"
)

// maxAttempts limits how often one message is looked up again, because the user moves it or changes its flags.
const maxAttempts = 10

// Report describes an export.
type Report struct {
	Accounts int       `json:"accounts"`
	Messages int64     `json:"messages"`
	Folders  []Folder  `json:"folders"`
	Scripts  []Script  `json:"scripts,omitempty"`
	Skipped  []Problem `json:"skipped,omitempty"`  // such as links, which may lead to the mail of others
	Warnings []Problem `json:"warnings,omitempty"` // about folders that the zip has
	Failed   []Problem `json:"failed,omitempty"`   // what the zip lacks
}

// Folder is one mbox of the zip.
type Folder struct {
	Account  string `json:"account,omitempty"` // in the export of a domain
	Name     string `json:"name"`
	File     string `json:"file"`
	Messages int64  `json:"messages"`
	SHA256   string `json:"sha256"`
}

// IsRenamed reports whether the mbox has another name than its folder, because no file could have that.
func (f Folder) IsRenamed() bool {
	return !strings.EqualFold(filepath.Base(f.File), f.Name[strings.LastIndex(f.Name, "/")+1:])
}

// Script is a Sieve script in the zip.
type Script struct {
	Account string `json:"account,omitempty"`
	File    string `json:"file"`
	Active  bool   `json:"active"`
}

// Problem is a file or message, and what is wrong with it.
type Problem struct {
	Path   string `json:"path"`
	Reason string `json:"reason"`
}

// Zip is an export that is being written. It is complete unless its report lists failures.
type Zip struct {
	archive  *zip.Writer
	began    time.Time
	dirs     fileNames
	sums     []checksum
	report   Report
	progress func(account string, done, total int64)
}

type checksum struct{ sum, file string }

// NewZip returns an empty export. Progress counts the messages of each account.
func NewZip(w io.Writer, progress func(account string, done, total int64)) *Zip {
	return &Zip{archive: zip.NewWriter(w), began: time.Now(), dirs: fileNames{}, progress: progress, report: Report{Folders: []Folder{}}}
}

// Close ends the zip.
func (z *Zip) Close() (*Report, error) {
	return &z.report, errors.Join(z.writeSums("", z.sums), z.archive.Close())
}

// create writes a file, and returns its checksum.
func (z *Zip) create(name string, write func(w *bufio.Writer) error) (string, error) {
	header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: z.began}
	header.SetMode(0o600)
	out, err := z.archive.CreateHeader(header)
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	w := bufio.NewWriterSize(io.MultiWriter(out, hash), 64<<10)
	if err := write(w); err != nil {
		return "", err
	}
	err = w.Flush()
	sum := fmt.Sprintf("%x", hash.Sum(nil))
	z.sums = append(z.sums, checksum{sum, name})
	return sum, err
}

func (z *Zip) writeFile(name string, text []byte) error {
	_, err := z.create(name, func(w *bufio.Writer) error {
		_, err := w.Write(text)
		return err
	})
	return err
}

func (z *Zip) writeSums(dir string, sums []checksum) error {
	var text bytes.Buffer
	for _, s := range sums {
		fmt.Fprintf(&text, "%s  %s\n", s.sum, strings.TrimPrefix(s.file, dir))
	}
	return z.writeFile(dir+mailimport.ChecksumsFile, text.Bytes())
}

// Add writes an account. After an error, the zip is unusable.
func (z *Zip) Add(ctx context.Context, a *Account) error {
	if a.failure != nil {
		z.report.Failed = append(z.report.Failed, Problem{a.Account, a.failure.Error()})
		return nil
	}
	x := &export{zip: z, account: a, manifest: mailimport.Manifest{Folders: map[string][]string{}}}
	if a.Name != "" {
		parent, name := path.Split(portable(strings.ToValidUTF8(a.Name, "_"), strings.Trim(notInPaths, "/")))
		x.dir = z.dirs.unique(parent, name, maxPathUnits) + "/"
	}
	first := len(z.sums)
	err := x.writeMail(ctx)
	if err == nil && a.hasInbox {
		err = x.writeScripts()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", a.Path, err)
	}
	z.report.Accounts++
	z.report.Skipped = append(z.report.Skipped, a.skipped...)
	manifest, err := json.MarshalIndent(x.manifest, "", "  ")
	if err == nil {
		err = z.writeFile(x.dir+mailimport.ManifestFile, append(manifest, '\n'))
	}
	if err != nil || x.dir == "" {
		return err
	}
	return z.writeSums(x.dir, z.sums[first:])
}

// export writes one account.
type export struct {
	zip         *Zip
	account     *Account
	dir         string // in the zip; empty, or with a final slash
	manifest    mailimport.Manifest
	done, total int64
}

func (x *export) warn(path, reason string) {
	x.zip.report.Warnings = append(x.zip.report.Warnings, Problem{x.account.asLive(path), reason})
}

func (x *export) writeMail(ctx context.Context) (err error) {
	a := x.account
	if a.way == dovecot.ThroughDoveadm {
		return x.writeServed(ctx)
	} else if a.top == "" {
		return nil
	}
	box, err := openFiles(a.top, a.only)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, box.root.Close()) }()
	shown := x.countShown(ctx)
	listed, err := list(ctx, box, nil)
	if err != nil {
		return err
	}
	if shown != nil && box.lacks(listed, shown) {
		return x.writeServed(ctx)
	}
	if err := x.writeFolders(ctx, box, listed); err != nil {
		return err
	}
	for _, link := range slices.Sorted(maps.Keys(box.links)) {
		a.skip(link, "it is a symbolic link")
	}
	for _, dir := range slices.Sorted(maps.Keys(listed)) {
		if box.nameless[dir] {
			x.warn(filepath.Join(a.top, dir), "the zip lacks some tags, because the folder does not have their names")
		}
		if a.mayLackTags(box, listed[dir]) {
			x.zip.report.Failed = append(x.zip.report.Failed, Problem{a.asLive(filepath.Join(a.top, dir)),
				"the zip has its messages, but only its first 26 tags; any others are in Dovecot's index, which the export cannot read"})
		}
	}
	return nil
}

// countShown returns the number of messages that Dovecot shows in each folder, by name, or nil if that is unknown.
func (x *export) countShown(ctx context.Context) map[string]int64 {
	a := x.account
	if a.user == nil {
		return nil
	}
	folders, err := a.user.Folders(ctx, a.only)
	if err != nil {
		x.warn(a.top, "the zip has its files, but Dovecot could not confirm that they are all its mail: "+err.Error())
		return nil
	}
	shown := map[string]int64{}
	for _, f := range folders {
		shown[strings.Join(f.Levels, "/")] += f.State.Messages
	}
	return shown
}

func (x *export) writeServed(ctx context.Context) error {
	box := &served{user: x.account.user, only: x.account.only, links: map[string]string{}}
	listed, err := list(ctx, box, nil)
	if err != nil {
		return err
	}
	for _, link := range slices.Compact(slices.Sorted(maps.Values(box.links))) {
		if link != "" {
			x.account.skip(link, "it is a symbolic link")
		}
	}
	return x.writeFolders(ctx, box, listed)
}

func (x *export) writeFolders(ctx context.Context, box mailbox, listed listing) error {
	for _, f := range listed {
		x.total += int64(len(f.messages))
	}
	t := newTracker(box, listed)
	for _, m := range withFiles(listed) {
		out := &mboxWriter{export: x}
		sum, err := x.zip.create(x.dir+m.file, func(w *bufio.Writer) error {
			out.w = w
			return t.readAll(ctx, m.messages, out)
		})
		if err != nil {
			return err
		}
		if m.isFirst {
			x.manifest.Folders[m.file] = m.levels
		}
		r := &x.zip.report
		r.Folders = append(r.Folders, Folder{x.account.Name, m.name(), x.dir + m.file, out.messages, sum})
		r.Messages += out.messages
	}
	return nil
}

// mboxWriter is the sink for one folder.
type mboxWriter struct {
	*export
	w        *bufio.Writer
	messages int64
}

func (o *mboxWriter) advance() {
	o.done++
	o.zip.progress(o.account.Name, o.done, o.total)
}

func (o *mboxWriter) write(m *message) error {
	o.advance()
	o.messages++
	return m.writeTo(o.w)
}

func (o *mboxWriter) fail(path string, cause error) {
	o.advance()
	o.zip.report.Failed = append(o.zip.report.Failed, Problem{o.account.asLive(path), cause.Error()})
}

func (x *export) writeScripts() error {
	scripts, failed := x.account.scripts()
	r, names := &x.zip.report, fileNames{}
	r.Failed = append(r.Failed, failed...)
	for _, s := range scripts {
		text, err := s.read()
		if err != nil {
			r.Failed = append(r.Failed, Problem{x.account.asLive(s.path()), err.Error()})
			continue
		}
		file := names.unique(mailimport.ScriptsDir+"/", s.name(), maxPathUnits) + dovecot.ScriptSuffix
		if err := x.zip.writeFile(x.dir+file, text); err != nil {
			return err
		}
		if s.active {
			x.manifest.ActiveScript = file
		}
		r.Scripts = append(r.Scripts, Script{x.account.Name, x.dir + file, s.active})
	}
	return nil
}
