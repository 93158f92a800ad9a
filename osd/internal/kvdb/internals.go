package kvdb

import (
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// These are the private fields of Badger that this package uses. Their names and types
// are checked at start, so a Badger that changes one fails every test.
var (
	controllerType = typeAt(reflect.TypeFor[badger.DB](), "lc").Elem()
	levelType      = typeAt(controllerType, "levels").Elem().Elem()

	dbController     = pointerAt[unsafe.Pointer](reflect.TypeFor[badger.DB](), "lc")
	controllerLevels = pointerAt[[]unsafe.Pointer](controllerType, "levels")
	nextTableID      = fieldAt[atomic.Uint64](controllerType, "nextFileID")
	compactingLock   = fieldAt[sync.RWMutex](controllerType, "cstatus.RWMutex")
	compactingTables = fieldAt[map[uint64]struct{}](controllerType, "cstatus.tables")
	levelLock        = fieldAt[sync.RWMutex](levelType, "RWMutex")
	levelTables      = fieldAt[[]*table.Table](levelType, "tables")

	dbManifest   = pointerAt[unsafe.Pointer](reflect.TypeFor[badger.DB](), "manifest")
	manifestLock = fieldAt[sync.Mutex](typeAt(reflect.TypeFor[badger.DB](), "manifest").Elem(), "appendLock")

	dbLock           = fieldAt[sync.RWMutex](reflect.TypeFor[badger.DB](), "lock")
	dbMemTable       = pointerAt[unsafe.Pointer](reflect.TypeFor[badger.DB](), "mt")
	dbEndedMemTables = pointerAt[[]unsafe.Pointer](reflect.TypeFor[badger.DB](), "imm")
	memTableLimit    = fieldAt[int64](typeAt(reflect.TypeFor[badger.DB](), "mt").Elem(), "opt.MemTableSize")

	iteratorRoot  = fieldAt[y.Iterator](reflect.TypeFor[badger.Iterator](), "iitr")
	mergeLeft     = fieldAt[y.Iterator](reflect.TypeFor[table.MergeIterator](), "left.iter")
	mergeRight    = fieldAt[y.Iterator](reflect.TypeFor[table.MergeIterator](), "right.iter")
	concatParts   = fieldAt[[]*table.Iterator](reflect.TypeFor[table.ConcatIterator](), "iters")
	concatIndex   = fieldAt[int](reflect.TypeFor[table.ConcatIterator](), "idx")
	iteratorError = fieldAt[error](reflect.TypeFor[table.Iterator](), "err")
	iteratorTable = fieldAt[*table.Table](reflect.TypeFor[table.Iterator](), "t")
)

// doCompact is the step that Badger's compactors run concurrently. Reflection cannot check
// it, so TestBadgerDeclarations compares it and the next two declarations with Badger's source.
//
//go:linkname doCompact github.com/dgraph-io/badger/v4.(*levelsController).doCompact
func doCompact(controller unsafe.Pointer, compactor int, p compactionPriority) error

// compactionPriority has the layout of Badger's type.
type compactionPriority struct {
	level int
	_, _  float64
	_     [][]byte
	_     int
	_, _  []int64
}

// tablesBusy is the error of doCompact if other compactions use the tables.
const tablesBusy = "Unable to fill tables"

// field is the offset of a field of type T in a struct.
type field[T any] uintptr

func (f field[T]) in(owner unsafe.Pointer) *T { return (*T)(unsafe.Add(owner, f)) }

func fieldAt[T any](owner reflect.Type, path string) field[T] {
	offset, found := lookUp(owner, path)
	if found != reflect.TypeFor[T]() {
		panic(fmt.Sprintf("%v.%s is a %v, not a %v", owner, path, found, reflect.TypeFor[T]()))
	}
	return field[T](offset)
}

// pointerAt is fieldAt for one pointer to a private type, or for a slice of them.
func pointerAt[T unsafe.Pointer | []unsafe.Pointer](owner reflect.Type, path string) field[T] {
	offset, found := lookUp(owner, path)
	element := found
	if found.Kind() == reflect.Slice {
		element = found.Elem()
	}
	if element.Kind() != reflect.Pointer || found.Size() != reflect.TypeFor[T]().Size() {
		panic(fmt.Sprintf("%v.%s is a %v, not a %v", owner, path, found, reflect.TypeFor[T]()))
	}
	return field[T](offset)
}

func typeAt(owner reflect.Type, path string) reflect.Type {
	_, found := lookUp(owner, path)
	return found
}

func lookUp(t reflect.Type, path string) (offset uintptr, _ reflect.Type) {
	for name := range strings.SplitSeq(path, ".") {
		f, ok := t.FieldByName(name)
		if !ok || len(f.Index) != 1 {
			panic(fmt.Sprintf("%v has no field %s", t, name))
		}
		offset, t = offset+f.Offset, f.Type
	}
	return offset, t
}
