// Package settings reads the settings file of the daemons. The file is TOML, and
// the caller's Schema says which tables and keys it may contain. Errors name the
// file and the line, and have the class fault.Usage.
package settings

// Type is the type of a key's value.
type Type int

// The types. Each one's text in Setting.Values is what a command-line flag of that type accepts.
const (
	String Type = iota
	Bool
	Integer
	Number // an integer or a float
	Strings
)

func (t Type) String() string {
	return [...]string{
		String: "a string in quotes", Bool: "true or false, without quotes", Integer: "a whole number without quotes",
		Number: "a number without quotes", Strings: `an array of strings, such as ["a", "b"]`,
	}[t]
}

// Key describes a key of a table.
type Key struct {
	Type Type
	// Check, unless nil, validates each value.
	Check func(value string) error
	// Refused, unless empty, says why the key must not be in the file.
	Refused string
}

// Table describes a top-level table.
type Table struct {
	Keys map[string]Key
	// Instances allows tables [table.NAME] with the same keys.
	Instances bool
}

// Schema describes a settings file.
type Schema struct {
	Tables map[string]Table
	// Suggest returns the one of names that typed probably misspells, or "".
	Suggest func(typed string, names []string) string
}
