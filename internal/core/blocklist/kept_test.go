package blocklist

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore/compress"
)

func TestEachOSDReceivesAListOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const current, released = 0, 1
		var kept Kept
		memos, texts := [2]Memo{}, [2][]byte{sample(), sample()[1:]}
		store := func(osd, text int, want ...bool) {
			t.Helper()
			var hasList []bool
			memos[text].Encode(compress.Base64, texts[text])
			err := memos[text].Send(t.Context(), osd, func(ctx context.Context, list []byte) error {
				hasList, list = append(hasList, len(list) > 0), bytes.Clone(list)
				defer clear(list) // the server reuses its buffer
				c, err := Decode(list)
				if name, _ := NameOf(ctx); osd == current {
					c, err = kept.Decode(name, list)
				}
				if err == nil && !bytes.Equal(c.Contents(), texts[text]) {
					t.Errorf("osd.%d stores other contents", osd)
				}
				return err
			})
			if err != nil || !slices.Equal(hasList, want) {
				t.Errorf("the requests to osd.%d have a list: %v, want %v: %v", osd, hasList, want, err)
			}
		}
		store(current, 0, true)
		store(current, 1, true)
		for range 3 {
			time.Sleep(keptIdle - time.Millisecond)
			store(current, 0, false)
		}
		store(current, 1, false, true)
		store(released, 0, true)
		store(released, 0, false, true)
		time.Sleep(2 * keptIdle)
		if synctest.Wait(); kept.bytes != 0 || len(kept.lists) != 0 {
			t.Errorf("%d bytes are still kept", kept.bytes)
		}
	})
}
