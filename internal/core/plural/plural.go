// Package plural makes English words agree with a count.
package plural

import "fmt"

type integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// Count returns n followed by the words that agree with it, such as "1 OSD has" or "2 OSDs have".
func Count[N integer](n N, one, other string) string {
	return fmt.Sprintf("%d %s", n, Word(n, one, other))
}

// Of returns a part of a total with the noun that agrees with the total, such as "1 of 3 OSDs".
func Of[N, T integer](n N, total T, one, other string) string {
	return fmt.Sprintf("%d of %s", n, Count(total, one, other))
}

// Word returns one if n is 1, and other if not.
func Word[N integer](n N, one, other string) string {
	if n == 1 {
		return one
	}
	return other
}
