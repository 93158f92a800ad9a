package units

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365*day + day/4
)

var (
	durationTerm = regexp.MustCompile(`^(\d+(?:\.\d+)?) *([a-zA-Z]+) *`)
	anyTerm      = regexp.MustCompile(`([\d.]+) *(\pL+)`)
)

// ParseDuration parses a Go duration, or one such as 2w, 6mo, 30D, 1d12h or "7 years".
// Years and months have their average length, rounded up to whole days.
func ParseDuration(text string) (time.Duration, error) {
	rest := strings.TrimSpace(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	var sum time.Duration
	for {
		term := durationTerm.FindStringSubmatch(rest)
		if term == nil || unitLength(term[2]) == 0 {
			return 0, fmt.Errorf("%q must be a duration with its unit, such as 10s or 2h", text)
		}
		n, err := strconv.ParseFloat(term[1], 64)
		unit := unitLength(term[2])
		if unit >= year/12 {
			n, unit = math.Ceil(n*unit.Hours()/24), day
		}
		if err != nil || n*float64(unit) > float64(290*year-sum) {
			return 0, fmt.Errorf("%q must be at most 290 years", text)
		}
		whole, fraction := math.Modf(n)
		sum += time.Duration(whole)*unit + time.Duration(math.Round(fraction*float64(unit)))
		if rest = rest[len(term[0]):]; rest == "" {
			return sum, nil
		}
	}
}

// unitLength returns 0 for an unknown unit, and for M, which may mean minutes or months.
func unitLength(name string) time.Duration {
	if name == "m" {
		return time.Minute
	}
	switch strings.ToLower(name) {
	case "ms":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return day
	case "w", "wk", "week", "weeks":
		return 7 * day
	case "mo", "month", "months":
		return year / 12
	case "y", "yr", "yrs", "year", "years":
		return year
	}
	return 0
}

// ParseSpan is ParseDuration for a duration that must be positive.
func ParseSpan(text string) (time.Duration, bool) {
	d, err := ParseDuration(text)
	return d, err == nil && d > 0
}

// longestRetention is the most that a cluster map can hold: 100 years without their leap days.
const longestRetention = 36500 * day

// ParseRetention is ParseSpan that takes "unlimited", "forever" and 100y as the longest retention.
func ParseRetention(text string) (time.Duration, bool) {
	d, ok := ParseSpan(text)
	if isWord(text, "unlimited", "forever") || d > longestRetention && d <= 100*year {
		return longestRetention, true
	}
	return d, ok
}

// Readings spells out both meanings of a duration or an age whose m may stand for months, as in
// 6m, 1y6m or 6m15d. An m after hours or before seconds means minutes, and so does one with
// a number above 100 years' worth of months.
func Readings(text string) (months, minutes string, ambiguous bool) {
	terms := anyTerm.FindAllStringSubmatchIndex(text, -1)
	unit := func(i int) string {
		if i < 0 || i >= len(terms) {
			return ""
		}
		return text[terms[i][4]:terms[i][5]]
	}
	months, minutes = text, text
	for i, term := range slices.Backward(terms) {
		n, err := strconv.ParseFloat(text[term[2]:term[3]], 64)
		likeMonths := unit(i) == "m" && err == nil && n <= 100*12
		if likeMonths && unitLength(unit(i-1)) != time.Hour && unitLength(unit(i+1)) != time.Second {
			start, end, number := term[0], term[1], strconv.FormatFloat(n, 'f', -1, 64)
			months, minutes = months[:start]+number+"mo"+months[end:], minutes[:start]+number+"min"+minutes[end:]
		}
	}
	return strings.TrimLeft(months, " +"), strings.TrimLeft(minutes, " +"), months != text
}

// MayMeanMonths reports whether text is ambiguous; see Readings.
func MayMeanMonths(text string) bool {
	_, _, ambiguous := Readings(text)
	return ambiguous
}

// Words prints a duration as in "1 day 12 hours".
func Words(d time.Duration) string {
	if d <= 0 || d%time.Second != 0 {
		return d.String()
	}
	var parts []string
	for _, name := range []string{"day", "hour", "minute", "second"} {
		if n := int64(d / unitLength(name)); n == 1 {
			parts = append(parts, "1 "+name)
		} else if n > 1 {
			parts = append(parts, fmt.Sprintf("%d %ss", n, name))
		}
		d %= unitLength(name)
	}
	return strings.Join(parts, " ")
}
