// Package units parses and prints sizes and times for the command line and the dashboard.
package units

import (
	"errors"
	"fmt"
	"regexp"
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
func Unlimited(text string) bool {
	text = strings.ToLower(strings.TrimSpace(text))
	return text == "unlimited" || text == "none" || text == "off"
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
