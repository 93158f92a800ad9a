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

// ParseSpan parses a positive Go duration, or a number of days such as 30d.
func ParseSpan(value string) (time.Duration, bool) {
	if days, ok := strings.CutSuffix(value, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 16)
		return time.Duration(n) * 24 * time.Hour, err == nil && n > 0
	}
	d, err := time.ParseDuration(value)
	return d, err == nil && d > 0
}

// Retention prints a time that ParseSpan accepts, or "off" for 0.
func Retention(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d == 0:
		return "off"
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}
