package routing

import (
	"slices"

	"pillarbox/objstore"
)

// pastMaps is how many earlier maps a View keeps.
const pastMaps = 8

// View is a cluster map in use. Its fields are immutable.
type View struct {
	*objstore.Map
	// Past has earlier maps, newest first. Data that has not moved yet is where they placed it.
	Past []*objstore.Map

	superseded chan struct{}
}

// NewView returns the view that follows previous, which may be nil.
func NewView(m *objstore.Map, previous *View) *View {
	v := &View{Map: m, superseded: make(chan struct{})}
	if previous != nil {
		v.Past = append([]*objstore.Map{previous.Map}, previous.Past[:min(len(previous.Past), pastMaps-1)]...)
	}
	return v
}

// Supersede wakes the operations that wait under this view. Call it once, after publishing the next view.
func (v *View) Supersede() { close(v.superseded) }

// Superseded returns a channel that is closed when a newer view exists.
func (v *View) Superseded() <-chan struct{} { return v.superseded }

// IsUp reports whether the map has an OSD and marks it up.
func (v *View) IsUp(id int) bool {
	o := v.OSD(id)
	return o != nil && o.Up
}

// AppendNew appends the OSD IDs that the list lacks. It skips negative IDs, which are holes in a placement.
func AppendNew(list []int, ids ...int) []int {
	for _, id := range ids {
		if id >= 0 && !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}
