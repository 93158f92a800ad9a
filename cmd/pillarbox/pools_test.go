package main

import "testing"

func TestChunkSize(t *testing.T) {
	for text, want := range map[string]int{
		"65536": 65536, "64K": 65536, "256KiB": 262144, "512kb": 524288, "1M": 1048576, "4 MiB": 4194304,
		"": 0, "K": 0, "0": 0, "32K": 0, "100K": 0, "65537": 0, "8M": 0, "-1": 0, "1G": 0, "many": 0,
	} {
		if got, err := chunkSize(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
}
