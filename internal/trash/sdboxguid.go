package trash

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
)

// maxTrailer limits the metadata that is read from the end of an sdbox file.
const maxTrailer = 16 << 10

// parseSdboxGUID returns the message's GUID from the end of an sdbox file, or "".
func parseSdboxGUID(end []byte) string {
	start := bytes.LastIndex(end, []byte("\n\x01\x03\n"))
	if start < 0 {
		return ""
	}
	_, rest, _ := strings.Cut(string(end[start:]), "\nG")
	guid, _, _ := strings.Cut(rest, "\n")
	return guid
}

// importedAgain finds the sdbox messages that a restore from a backup has returned under other file names.
// As in returnedElsewhere, an expunged message may be in another folder by now.
func (m *Mount) importedAgain(ctx context.Context, t *tree, files []*file) (map[*file]bool, error) {
	byDir, found := map[string][]*file{}, map[*file]bool{}
	for _, f := range files {
		if !f.isMessage() && maildir.IsMessagePath(f.path()) {
			byDir[f.dir.path] = append(byDir[f.dir.path], f)
		}
	}
	if len(byDir) == 0 {
		return nil, nil
	}
	anywhere, err := m.sdboxGUIDsOf(t, files[len(files)-1].Deleted)
	if err != nil {
		return nil, err
	}
	for dir, files := range byDir {
		live, err := m.sdboxGUIDs(dir, files[len(files)-1].Deleted)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			var end bytes.Buffer
			if len(live)+len(anywhere) > 0 && m.readRange(ctx, &end, f, f.Attr.Size-min(f.Attr.Size, maxTrailer), f.Attr.Size) == nil { // the check reports errors
				guid := parseSdboxGUID(end.Bytes())
				lastCopy := f.Attr.Nlink == 0 && !f.dir.removed() && f.path() != m.Path
				found[f] = live[guid] || lastCopy && anywhere[guid]
			}
		}
	}
	return found, nil
}

// sdboxGUIDsOf is sdboxGUIDs for all folders of an account, except the IMAP folder Trash.
func (m *Mount) sdboxGUIDsOf(t *tree, since int64) (map[string]bool, error) {
	all := map[string]bool{}
	for _, d := range t.known {
		if d == nil || d.removed() || filepath.Base(d.path) != maildir.DboxMails || isTrashFolder(t.top.path, d.path) {
			continue
		}
		guids, err := m.sdboxGUIDs(d.path, since)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, guids)
	}
	return all, nil
}

// sdboxGUIDs returns the GUIDs of the messages that a live folder has received since a time.
func (m *Mount) sdboxGUIDs(path string, since int64) (map[string]bool, error) {
	guids := map[string]bool{}
	err := m.inDir(path, func(dir *os.File) error {
		names, err := dir.Readdirnames(-1)
		for _, name := range names {
			if guid, err := readSdboxGUID(dir, name, since); err != nil && !isMissing(err) {
				return err
			} else if guid != "" {
				guids[guid] = true
			}
		}
		return err
	})
	if isMissing(err) {
		return nil, nil
	}
	return guids, err
}

func readSdboxGUID(dir *os.File, name string, since int64) (string, error) {
	var st unix.Stat_t
	if err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return "", &os.PathError{Op: "stat", Path: dir.Name() + "/" + name, Err: err}
	}
	if !strings.HasPrefix(name, maildir.SdboxPrefix) || st.Mode&unix.S_IFMT != unix.S_IFREG || st.Ctim.Nano() < since {
		return "", nil
	}
	f, err := openAt(dir, name, unix.O_RDONLY, 0)
	if err != nil {
		return "", err
	}
	end, err := io.ReadAll(io.NewSectionReader(f, max(0, st.Size-maxTrailer), maxTrailer))
	return parseSdboxGUID(end), errors.Join(err, f.Close())
}
