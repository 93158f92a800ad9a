package fence

import (
	"bytes"
	"testing"

	"pillarbox/cachefs"
	"pillarbox/fusefs/caller"
	"pillarbox/internal/core/maildir"
)

// unlockedChange is a mapChange on a single node.
type unlockedChange struct {
	mapChange
	logs *MapLogs
}

func (c *unlockedChange) write(f *File, recordType byte) {
	record := []byte{0x80, 0x80, 0x80, 0x82, recordType, 0, 0, 0}
	c.want("begin a write", c.logs.Writing(c.Context(), c.owner.PID, f, record), nil)
	_, err := f.Write(c.Context(), record, 0, cachefs.WriteOptions{Append: true})
	c.want("write", err, nil)
	c.logs.Wrote(c.Context(), c.owner.PID, f, record)
}

func (c *unlockedChange) copy()  { c.write(c.folder, maildir.IndexAppend) }
func (c *unlockedChange) crash() { c.logs = NewMapLogs(c.Guard) }
func (c *unlockedChange) close() { c.logs.Release(c.Context(), c.log) }

func (c *unlockedChange) nextOpenRebuilds() bool {
	h, err := c.fs.Open(c.Context(), c.log.Ino())
	c.want("open", err, nil)
	log := &File{Handle: h}
	defer c.Release(log)
	c.want("add the log", c.logs.Open(c.Context(), c.host.Start(caller.Session).PID, log), nil)
	contents := make([]byte, 100)
	_, err = log.Read(c.Context(), contents, 0)
	c.want("read", err, nil)
	return bytes.Contains(contents, unfinishedRecord())
}

func TestSingleNodeRebuildsOnlyAfterAnInterruptedCopy(t *testing.T) {
	const other = maildir.HeaderUpdate
	for name, test := range map[string]struct {
		steps    func(*unlockedChange)
		rebuilds bool
	}{
		"an interrupted copy": {func(c *unlockedChange) { c.copy(); c.crash() }, true},
		"a barred process":    {func(c *unlockedChange) { c.copy(); c.Kick(c.owner.PID, top.Volume()); c.close() }, true},
		"a copy in progress":  {(*unlockedChange).copy, false},
		"a complete copy":     {func(c *unlockedChange) { c.copy(); c.write(c.log, other); c.crash() }, false},
		"a flag change":       {func(c *unlockedChange) { c.write(c.folder, other); c.crash() }, false},
		"another index":       {func(c *unlockedChange) { c.copy(); c.close() }, false},
		"a new folder": {func(c *unlockedChange) {
			c.write(c.create(c.owner, top, maildir.ListLogFile), maildir.IndexAppend)
			c.crash()
		}, false},
		"a delivery": {func(c *unlockedChange) { c.write(c.log, maildir.IndexAppend); c.copy(); c.crash() }, false},
		"a copy after a delivery": {func(c *unlockedChange) {
			c.write(c.log, maildir.IndexAppend)
			c.write(c.log, other)
			c.copy()
			c.crash()
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(m *mount) {
				owner := m.host.Start(caller.Agent)
				c := &unlockedChange{mapChange{m, owner, m.create(owner, top, maildir.MapLogFile), m.create(owner, top, maildir.IndexLogFile)}, NewMapLogs(m.Guard)}
				c.append(c.log, maildir.IndexLogVersion)
				m.want("add the log", c.logs.Open(m.Context(), owner.PID, c.log), nil)
				if test.steps(c); c.nextOpenRebuilds() != test.rebuilds {
					m.Errorf("want a rebuild: %t", test.rebuilds)
				}
			})
		})
	}
}
