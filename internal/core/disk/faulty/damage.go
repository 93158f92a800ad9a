package faulty

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// suffixes names the files of each area that Damage considers.
var suffixes = map[Area]string{WAL: ".log", Segments: ".seg", Tables: ".sst"}

type page struct {
	path string
	at   int64
}

// Damage inverts a random stored byte in an area, and says which. It returns "" if
// it finds none. The byte may belong to data that the OSD no longer needs.
func (d *Disk) Damage(area Area) (what string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var pages []page
	err = filepath.WalkDir(d.opt.Dir, func(path string, _ fs.DirEntry, err error) error {
		if in := Area(filepath.Base(filepath.Dir(path))); err == nil && suffixes[in] != "" &&
			filepath.Ext(path) == suffixes[in] && (area == Any || area == in) && filepath.Dir(filepath.Dir(path)) == d.opt.Dir {
			pages, err = appendPages(pages, path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the database has removed it
			return nil
		}
		return err
	})
	if err != nil {
		return "", err
	}
	for _, i := range d.rand.Perm(len(pages)) {
		if what, err = d.invertByte(pages[i]); what != "" || err != nil && !errors.Is(err, fs.ErrNotExist) {
			return what, err
		}
	}
	return "", nil
}

func appendPages(pages []page, path string) (_ []page, err error) {
	f, err := os.Open(path)
	if err != nil {
		return pages, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		err = eachDataPage(f, 0, size, func(at int64) error { pages = append(pages, page{path, at}); return nil })
	}
	return pages, err
}

// invertByte chooses a byte that is not zero, because zeros are mostly padding.
func (d *Disk) invertByte(p page) (what string, err error) {
	f, err := os.OpenFile(p.path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	data := make([]byte, pageSize)
	if _, err := f.ReadAt(data, p.at); err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	for _, i := range d.rand.Perm(pageSize) {
		if data[i] != 0 {
			_, err := f.WriteAt([]byte{^data[i]}, p.at+int64(i))
			return fmt.Sprintf("%s offset %d", p.path, p.at+int64(i)), err
		}
	}
	return "", nil
}
