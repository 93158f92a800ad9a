package status

import (
	"encoding/json"
	"reflect"
	"testing"

	"pillarbox/objstore"
)

func threeReports() *Status {
	st := &Status{Pools: []objstore.Pool{{Kind: objstore.MetaPool, PGs: 8}}}
	for id := range 3 {
		space := &SpaceReport{Counted: true, Pools: map[int]objstore.PoolSpace{0: {Logical: 1000, Stored: 500, Unconverted: 10}}}
		st.OSDs = append(st.OSDs, OSDStatus{objstore.OSDInfo{ID: id, Up: true, In: true}, &Report{Epoch: 5, Groups: 8, Space: space}})
	}
	return st
}

func TestUsageAndConversion(t *testing.T) {
	const all = `{"logical_bytes":1000,"stored_bytes":1500,"stored_ratio":1.5}`
	counting := Conversion{Left: 20, Counting: true}
	for name, c := range map[string]struct {
		change     func(*OSDStatus)
		usage      string
		conversion Conversion
	}{
		"healthy":      {func(*OSDStatus) {}, all, Conversion{Left: 30}},
		"older map":    {func(o *OSDStatus) { o.Report.Epoch = 4 }, all, counting},
		"counting":     {func(o *OSDStatus) { o.Report.Space.Counted = false }, `{"stored_bytes":1500}`, counting},
		"older OSD":    {func(o *OSDStatus) { o.Report.Space = nil }, `{}`, counting},
		"silent":       {func(o *OSDStatus) { o.Report = nil }, `{"logical_bytes":1000}`, counting},
		"down":         {func(o *OSDStatus) { o.Report, o.Up = nil, false }, `{"logical_bytes":1000}`, Conversion{Left: 20, Down: []string{"osd.2"}}},
		"down and out": {func(o *OSDStatus) { o.Report, o.Up, o.In = nil, false, false }, `{"logical_bytes":1000,"stored_bytes":1000,"stored_ratio":1}`, Conversion{Left: 20}},
	} {
		st := threeReports()
		c.change(&st.OSDs[2])
		if got, err := json.Marshal(st.Usage(&st.Pools[0])); err != nil || string(got) != c.usage {
			t.Errorf("%s: usage %s, want %s: %v", name, got, c.usage, err)
		}
		if got := st.Conversion(5); !reflect.DeepEqual(got, c.conversion) {
			t.Errorf("%s: conversion %+v, want %+v", name, got, c.conversion)
		}
	}
}
