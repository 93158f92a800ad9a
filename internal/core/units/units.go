// Package units parses and prints sizes and times for the command line and the dashboard.
package units

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

var groupedDigits = regexp.MustCompile(`^\d{1,3}(,\d{3})+(\.\d+)?\D*$`)

// ParseSize parses a size such as 5GiB. It refuses a decimal comma, which
// humanize.ParseBytes would drop.
func ParseSize(text string) (uint64, error) {
	if strings.Contains(text, ",") && !groupedDigits.MatchString(text) {
		return 0, errors.New("use a decimal point")
	}
	size, err := humanize.ParseBytes(strings.TrimSpace(text))
	if err == nil && size == 0 && strings.ContainsAny(text, "123456789") {
		return 0, errors.New("it is less than one byte")
	}
	if errors.Is(err, strconv.ErrSyntax) {
		err = errors.New("it does not begin with an unsigned number")
	}
	return size, err
}

// Unlimited reports whether text is a word for "no limit".
func Unlimited(text string) bool { return isWord(text, "unlimited", "none", "off") }

// IsOff reports whether text is "off", in any case.
func IsOff(text string) bool { return isWord(text, "off") }

func isWord(text string, words ...string) bool {
	return slices.Contains(words, strings.ToLower(strings.TrimSpace(text)))
}

var countText = regexp.MustCompile(`^((?:\d+|[1-9]\d{0,2}(?:,\d{3})+)|\d+\.\d+) *([km]?)$`)

// ParseCount parses a whole number such as 5000, 100k, 1.5M or 100,000.
func ParseCount(text string) (uint64, error) {
	if m := countText.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text))); m != nil {
		whole, fraction, _ := strings.Cut(strings.ReplaceAll(m[1], ",", ""), ".")
		if zeros := map[string]int{"k": 3, "m": 6}[m[2]] - len(fraction); zeros >= 0 {
			return strconv.ParseUint(whole+fraction+strings.Repeat("0", zeros), 10, 63)
		}
	}
	return 0, fmt.Errorf("%q must be a whole number, such as 5000 or 100k", text)
}

// ParseLimit is ParseSize for a limit. It returns 0 for "unlimited".
func ParseLimit(text string) (uint64, error) {
	if Unlimited(text) {
		return 0, nil
	}
	return ParseSize(text)
}

// LacksUnit reports whether a size is a bare number.
func LacksUnit(text string) bool { return strings.Trim(text, "0123456789., ") == "" }

// ShortTime prints a duration with about three digits.
func ShortTime(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond).String()
	case d >= 10*time.Millisecond:
		return d.Round(100 * time.Microsecond).String()
	case d >= time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	case d >= 100*time.Microsecond:
		return d.Round(time.Microsecond).String()
	}
	return d.Round(100 * time.Nanosecond).String()
}

// Retention prints a time that ParseSpan accepts, or "off" for 0.
func Retention(d time.Duration) string {
	switch {
	case d == 0:
		return "off"
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}
