package settings

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"pillarbox/objstore/fault"
)

// maxSize bounds what Load reads from a wrong path, such as a device.
const maxSize = 1 << 20

// Setting is a key with its value.
type Setting struct {
	Key    string
	Values []string // exactly one, unless the key's type is Strings
	Place  Place
}

// Place is a line of a settings file.
type Place struct {
	File string
	Line int
}

// Errorf returns a usage error that starts with the file and the line.
func (p Place) Errorf(format string, args ...any) error {
	return fault.Usage.Errorf("%w", &LineError{p, fmt.Errorf(format, args...)})
}

// LineError is a fault in a line of a settings file.
type LineError struct {
	Place Place
	Err   error
}

func (e *LineError) Error() string {
	return fmt.Sprintf("%s:%d: %v", e.Place.File, e.Place.Line, e.Err)
}
func (e *LineError) Unwrap() error { return e.Err }

// section is [table], or [table.instance].
type section struct{ table, instance string }

// File is a valid settings file.
type File struct {
	name     string
	sections map[section][]Setting
}

// Load reads a settings file and checks all of its tables.
func Load(name string, schema Schema) (*File, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fault.Usage.Errorf("settings file: %w", err)
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if err != nil {
		return nil, fault.Usage.Errorf("settings file: %w", err)
	}
	if len(text) > maxSize {
		return nil, fault.Usage.Errorf("settings file %s is larger than 1 MiB; check the path", name)
	}
	return Parse(name, text, schema)
}

// Settings returns the settings of [table]. If instance is not empty, those of
// [table.instance] are added and take precedence; that table must exist.
func (f *File) Settings(table, instance string) ([]Setting, error) {
	shared := slices.Clone(f.sections[section{table, ""}])
	if instance == "" {
		return shared, nil
	}
	own, ok := f.sections[section{table, instance}]
	if !ok {
		return nil, fault.Usage.Errorf("%s has no table [%s.%s]; its instances are %q", f.name, table, instance, f.Instances(table))
	}
	shared = slices.DeleteFunc(shared, func(s Setting) bool {
		return slices.ContainsFunc(own, func(o Setting) bool { return o.Key == s.Key })
	})
	return append(shared, own...), nil
}

// Instances returns the sorted names of the tables [table.NAME].
func (f *File) Instances(table string) (names []string) {
	for s := range maps.Keys(f.sections) {
		if s.table == table && s.instance != "" {
			names = append(names, s.instance)
		}
	}
	slices.Sort(names)
	return names
}
