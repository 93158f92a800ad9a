package mailexport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/test/harness"
)

// texts collects the messages of an export.
type texts []string

func (x *texts) write(m *message) error {
	*x = append(*x, string(m.text))
	return nil
}

func (x *texts) fail(path string, cause error) { *x = append(*x, path+": "+cause.Error()) }

// exported returns the texts that an export of a mailbox has, sorted.
func exported(ctx context.Context, box mailbox) (got texts, _ error) {
	listed, err := list(ctx, box, nil)
	if err != nil {
		return nil, err
	}
	t := newTracker(box, listed)
	for _, m := range withFiles(listed) {
		if err := t.readAll(ctx, m.messages, &got); err != nil {
			return nil, err
		}
	}
	slices.Sort(got)
	return got, nil
}

// watched lets a user work in a Maildir after each listing of a folder.
type watched struct {
	*files
	afterListing func(dir string)
	beforeRead   func()
}

func (w watched) messages(ctx context.Context, f *folder, earlier []entry) ([]entry, error) {
	defer w.afterListing(f.id)
	return w.files.messages(ctx, f, earlier)
}

func (w watched) read(ctx context.Context, entries []entry, to sink) (gone []entry, _ error) {
	for _, e := range entries {
		w.beforeRead()
		more, err := w.files.read(ctx, []entry{e}, to)
		if err != nil {
			return nil, err
		}
		gone = append(gone, more...)
	}
	return gone, nil
}

func watch(t *testing.T, top string) watched {
	box, err := openFiles(top, nil)
	must(t, err)
	t.Cleanup(func() { must(t, box.root.Close()) })
	return watched{box, func(string) {}, func() {}}
}

func TestMoveDuringListing(t *testing.T) {
	for name, move := range map[string][2]string{"into a listed folder": {".Z", ".A"}, "out of a listed folder": {".A", ".Z"}} {
		top := newMaildir(t, ".A/maildirfolder", "", ".Z/maildirfolder", "", move[0]+"/cur/1:2,S", "contract")
		box := watch(t, top)
		box.afterListing = func(dir string) {
			if from := top + "/" + move[0] + "/cur/1:2,S"; dir == ".A" && exists(from) {
				must(t, os.Rename(from, top+"/"+move[1]+"/cur/2:2,S"))
			}
		}
		if got, err := exported(t.Context(), box); err != nil || !slices.Equal(got, texts{"contract"}) {
			t.Errorf("a move %s: %q, %v", name, got, err)
		}
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func TestUserWorksMeanwhile(t *testing.T) {
	top := newMaildir(t, ".A/new/1", "1", "new/2", "2", "new/3", "3", "new/4", "4", ".Z/cur/5:2,a", "5", ".Z/dovecot-keywords", "0 Paid\n")
	report, dir := unpacked(t, top, func(done, _ int64) {
		if done == 1 {
			must(t, errors.Join(os.Rename(top+"/new/2", top+"/cur/2:2,S"), os.Remove(top+"/new/3"), os.Rename(top+"/new/4", top+"/.A/new/6"),
				os.Rename(top+"/.A/new/1", top+"/new/7"), os.Rename(top+"/.Z", top+"/.B")))
		}
	})
	text, err := os.ReadFile(dir + "/Z")
	if got, want := fileList(report), "A=1 Inbox=2 Z=1 "; got != want || err != nil || !bytes.Contains(text, []byte("Keys: Paid")) {
		t.Errorf("got %s, want %s; %v\n%s", got, want, err, text)
	}
}

func TestMoveByCopyIsRefused(t *testing.T) {
	top := newMaildir(t, ".A/new/1", "1", "new/2", "2")
	_, err := write(t, new(bytes.Buffer), top, func(int64, int64) {
		info, err := os.Stat(top + "/new/2")
		must(t, err)
		copied := top + "/.A/new/3"
		must(t, errors.Join(os.WriteFile(copied, []byte("2"), 0o600), os.Chtimes(copied, time.Time{}, info.ModTime()), os.Remove(top+"/new/2")))
	})
	if !errors.Is(err, ErrMoved) {
		t.Errorf("got %v, want %v", err, ErrMoved)
	}
}

func TestDeletionsShareOneListing(t *testing.T) {
	const messages = 200
	var contents []string
	for i := range messages {
		contents = append(contents, fmt.Sprintf("cur/%03d:2,", i), "text")
	}
	top := newMaildir(t, contents...)
	box, listings, next := watch(t, top), 0, 0
	box.afterListing = func(string) { listings++ }
	box.beforeRead = func() {
		if next%2 == 1 {
			must(t, os.Remove(fmt.Sprintf("%s/cur/%03d:2,", top, next)))
		}
		next++
	}
	if got, err := exported(t.Context(), box); err != nil || len(got) != messages/2 || listings != 2 {
		t.Errorf("%d messages after %d listings, %v; want %d after 2", len(got), listings, err, messages/2)
	}
}

// model is a mailbox whose user can work between any two steps of an export. Each step takes some time.
type model struct {
	contents map[string][]entry
	changes  map[string]int
	work     func()
	worked   time.Time
}

func (m *model) step() {
	const length = 5 * time.Millisecond
	if m.worked.IsZero() {
		m.worked = time.Now()
	}
	time.Sleep(length)
	for ; m.worked.Before(time.Now()); m.worked = m.worked.Add(length) { // the user also works while the export waits
		m.work()
	}
}

func (m *model) add(folder, text string) {
	m.changes[folder]++
	m.contents[folder] = append(m.contents[folder], entry{slot: slot{folder: folder, uid: uint32(m.changes[folder]), identity: identity{text, appearance{arrival: int64(len(text))}}}})
}

func (m *model) remove(e entry) {
	m.changes[e.folder]++
	m.contents[e.folder] = slices.DeleteFunc(m.contents[e.folder], func(other entry) bool { return other == e })
}

func (m *model) folders(context.Context) (folders []*folder, _ error) {
	for _, id := range slices.Sorted(maps.Keys(m.contents)) {
		m.step()
		folders = append(folders, &folder{id: id, levels: []string{id}, stamp: fmt.Sprint(m.changes[id])})
	}
	return folders, nil
}

func (m *model) messages(_ context.Context, f *folder, _ []entry) ([]entry, error) {
	m.step()
	return slices.Clone(m.contents[f.id]), nil
}

func (m *model) read(_ context.Context, entries []entry, to sink) (gone []entry, _ error) {
	for _, e := range entries {
		m.step()
		if !slices.Contains(m.contents[e.folder], e) {
			gone = append(gone, e)
		} else if err := to.write(&message{text: []byte(e.key)}); err != nil {
			return nil, err
		}
	}
	return gone, nil
}

// The user moves as Dovecot does: first the copy, and a little later the removal. In some runs, mail also arrives at every step.
func TestMovedMailIsExportedOnce(t *testing.T) {
	random := harness.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		names := []string{"A", "B", "C", "D"}
		for run := range 300 {
			m, want := &model{contents: map[string][]entry{}, changes: map[string]int{}}, texts{}
			for i := range 12 {
				want = append(want, fmt.Sprintf("%02d", i))
				m.add(names[i%len(names)], want[i])
			}
			var moving *entry
			moves, flooded := 25, run%30 == 0
			m.work = func() {
				if flooded {
					m.add("Inbox", "new mail")
				}
				from, to := m.contents[names[random.IntN(len(names))]], names[random.IntN(len(names))]
				switch {
				case random.IntN(4) > 0:
				case moving != nil:
					m.remove(*moving)
					moving = nil
				case len(from) > 0 && from[0].folder != to && moves > 0:
					moving, moves = new(from[0]), moves-1
					m.add(to, moving.key)
				}
			}
			got, err := exported(t.Context(), m)
			got = slices.DeleteFunc(got, func(text string) bool { return text == "new mail" })
			if err != nil || !slices.Equal(got, want) {
				t.Fatalf("run %d: %q, %v", run, got, err)
			}
		}
	})
}

func TestEndlessMovesAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &model{contents: map[string][]entry{}, changes: map[string]int{}}
		m.add("A", "text")
		from, to := "A", "B"
		m.work = func() {
			m.add(to, "text")
			m.remove(m.contents[from][0])
			from, to = to, from
		}
		if got, err := exported(t.Context(), m); !errors.Is(err, ErrMoved) {
			t.Errorf("%q, %v", got, err)
		}
	})
}
