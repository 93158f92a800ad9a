package verify

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"pillarbox/internal/core/dboxfile"
)

const mdboxVersion = "2 M1e "

// gap is an unreadable range of a file.
type gap struct{ from, to int }

// intactMessages returns a storage file with the messages of another that touch no gap, and their number.
func intactMessages(damaged []byte, gaps []gap) (file []byte, n int, _ error) {
	readable := func(from, to int) bool {
		return !slices.ContainsFunc(gaps, func(g gap) bool { return g.from < to && from < g.to })
	}
	if readable(0, len(mdboxVersion)) && !bytes.HasPrefix(damaged, []byte(mdboxVersion)) {
		return nil, 0, errors.New("the file is not in a known mdbox format")
	}
	found, err := dboxfile.Scan(bytes.NewReader(damaged), int64(len(damaged)))
	if err != nil {
		return nil, 0, err
	}
	records := slices.DeleteFunc(found.Records, func(r dboxfile.Record) bool { return !readable(int(r.Offset), int(r.Offset+r.Size)) })
	var out bytes.Buffer
	err = dboxfile.Write(&out, time.Unix(1, 0), records)
	return out.Bytes(), len(records), err
}
