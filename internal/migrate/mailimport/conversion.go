package mailimport

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/core/maildir"
)

// eachMessage calls fn for the messages of an mbox, or of a folder's .eml files. It passes the errors of
// single .eml files to soft, and stops if that returns them.
func (e *entry) eachMessage(soft func(error) error, fn func(*mboxFile, *segment) error) error {
	return e.eachSegment(soft, func(m *mboxFile, seg *segment) error {
		if seg.FromGoogle && e.takeout != nil {
			e.takeout.apply(seg)
		} else if seg.FromGoogle {
			labelRules{language: languageOf(seg.Gmail)}.apply(seg)
		}
		return fn(m, seg)
	})
}

// eachSegment is eachMessage without the effects of Gmail's labels.
func (e *entry) eachSegment(soft func(error) error, fn func(*mboxFile, *segment) error) error {
	if e.emls != nil {
		for _, path := range e.emls {
			if err := soft(visitEml(path, fn)); err != nil {
				return err
			}
		}
		return nil
	}
	m, err := openMbox(e)
	if err != nil {
		return err
	}
	err = indexMbox(m, m.Size(), func(seg segment) error { return fn(m, &seg) })
	return at("mbox", e.src, errors.Join(err, m.release()))
}

// foldersOf returns the folders that get a message, relative to the destination.
func (e *entry) foldersOf(seg *segment) []string {
	if e.takeout == nil {
		return []string{e.rel}
	}
	folders := slices.Clone(seg.Labels.folders)
	if len(folders) == 0 {
		folders = []string{e.takeout.special.dir(archiveUse)}
	}
	for i, dir := range folders {
		folders[i] = filepath.Join(e.rel, dir)
	}
	return folders
}

// conversion is one pass over the messages that become Maildir files. Only the goroutine that walks uses it.
type conversion struct {
	*run
	pool   *pool
	job    func(*item, *buffers) error
	writes bool // it creates folders and defines keywords

	labelled map[pathKey]bool // the files of Takeout messages; an export by labels repeats messages
}

func (r *run) newConversion(p *pool, writes bool, job func(*item, *buffers) error) *conversion {
	return &conversion{run: r, pool: p, job: job, writes: writes, labelled: map[pathKey]bool{}}
}

// convert calls the job, in a worker, for each message of an entry, and then for its UID list.
func (c *conversion) convert(e *entry) error {
	folders := map[string]*liveFolder{}
	var uids uidList
	c.inSource(e.key)
	err := e.eachMessage(c.softUnlessStopped, func(m *mboxFile, seg *segment) error {
		if uids.base = seg.Base; seg.Internal {
			return nil
		}
		d, err := c.digest(m, seg)
		if err != nil {
			return fmt.Errorf("read the message at offset %d: %w", seg.From, err)
		}
		for _, rel := range e.foldersOf(seg) {
			if folders[rel] == nil {
				folder, err := c.open(e, rel)
				if err != nil {
					return err
				}
				folders[rel] = folder
			}
			letters, err := folders[rel].letters(c.pool.ctx, seg.Keywords)
			if err != nil {
				return err
			}
			it := e.message(c.j, m, seg, rel, seg.Flags+letters, d)
			uids.add(seg.UID, filepath.Base(it.rel))
			if err := c.submit(e, it, m, seg.Next-seg.From); err != nil {
				return err
			}
		}
		return nil
	})
	if it := uids.file(e); err == nil && it != nil {
		c.inSource(it.rel)
		if !c.twins.isVacated(it.rel) {
			err = c.pool.do(func(b *buffers) error { return c.soft(c.job(it, b)) })
		}
	}
	return c.softUnlessStopped(err)
}

// digest spares the copy a second reading of a message that the scan has hashed. The verification reads it again.
func (c *conversion) digest(m *mboxFile, seg *segment) (digest, error) {
	if c.writes && len(c.twins.digests) > 0 {
		if d, known := c.twins.digests[digestKey(m, seg)]; known {
			return d, nil
		}
	}
	h := digester{hash: sha256.New()}
	err := seg.writeMessage(&h, m)
	return h.digest(), err
}

func (c *conversion) softUnlessStopped(err error) error {
	if c.pool.ctx.Err() != nil {
		return err
	}
	return c.soft(err)
}

// open prepares a folder for its first message.
func (c *conversion) open(e *entry, rel string) (*liveFolder, error) {
	c.inSource(rel)
	c.inSource(filepath.Join(rel, maildir.KeywordsFile))
	writes := c.writes && !c.twins.isVacated(rel)
	if writes && rel != e.rel {
		folder := *e
		folder.rel = rel
		if err := c.makeMaildir(&folder); err != nil {
			return nil, err
		}
		c.subscribeLater(e, filepath.Base(rel)[1:])
	}
	return c.liveFolder(rel, !writes)
}

func (c *conversion) submit(e *entry, it *item, m *mboxFile, bytes int64) error {
	if e.takeout != nil {
		key := keyOf(it.rel)
		if c.labelled[key] {
			return c.count(bytes, nil)
		}
		c.labelled[key] = true
	}
	c.inSource(it.rel)
	c.inSource(slotOf(it.rel))
	m.users.Add(1)
	err := c.pool.do(func(b *buffers) error { return c.count(bytes, errors.Join(c.job(it, b), m.release())) })
	if err != nil {
		return errors.Join(err, m.release())
	}
	return nil
}

// message makes an item of a message. Its name follows from where it was and what
// it holds, so that no run makes it twice.
func (e *entry) message(j *journal, m *mboxFile, seg *segment, folder, flags string, d digest) *item {
	place, offset := e.placeOf(m, seg, folder)
	pathAt := func(date time.Time) string {
		name := messageName(date, place, offset, d.sum)
		if seg.Old {
			return filepath.Join(folder, "cur", name+maildir.FlagsMark+flags)
		}
		return filepath.Join(folder, "new", name)
	}
	date := m.dateOf(seg)
	for _, earlier := range []time.Time{seg.Date, m.modified} { // a journal of release 0.6 has no dates from headers
		if !j.resumed || earlier.Equal(date) {
			continue
		}
		if j.has(pathAt(earlier)) {
			date = earlier
		}
	}
	if j.resumed && seg.Arrival.IsZero() { // the time of the source's file may have changed since
		if mtime, known := j.message(slotOf(pathAt(date))); known {
			date = time.Unix(0, mtime)
		}
	}
	ns := date.UnixNano()
	return &item{
		rel: pathAt(date), from: fmt.Sprintf("the message at offset %d of %s", seg.From, m.path), size: d.size, mtime: ns, converted: true,
		attrs: attrs{uid: e.st.Uid, gid: e.st.Gid, mode: 0o600, atime: ns, mtime: ns},
		write: func(w io.Writer, _ []byte) error { return seg.writeMessage(w, m) },
	}
}

// placeOf returns the parts of a message's name that say where it was.
func (e *entry) placeOf(m *mboxFile, seg *segment, folder string) (place string, offset int64) {
	switch {
	case e.emls != nil:
		return filepath.Join(folder, filepath.Base(m.path)), seg.From
	case e.takeout != nil:
		return folder, 0
	}
	return folder, seg.From
}

// dateOf returns the arrival of a message, or else the time of its file.
func (m *mboxFile) dateOf(seg *segment) time.Time {
	if seg.Arrival.IsZero() {
		return m.modified
	}
	return seg.Arrival
}

// convertedSuffix ends the unique name of a converted message.
const convertedSuffix = ".mbox"

func messageName(date time.Time, place string, offset int64, sum [8]byte) string {
	box := sha256.Sum256([]byte(place))
	return fmt.Sprintf("%d.M%xO%dH%x%s", max(date.Unix(), 0), box[:4], offset, sum, convertedSuffix)
}
