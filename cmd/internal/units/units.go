// Package units parses and prints sizes and times for the command line and the dashboard.
package units

import (
	"errors"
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
	size, err := humanize.ParseBytes(text)
	if errors.Is(err, strconv.ErrSyntax) {
		err = errors.New("it does not begin with an unsigned number")
	}
	return size, err
}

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
