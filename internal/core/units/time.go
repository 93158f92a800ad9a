package units

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	agoSuffix = regexp.MustCompile(`(?i) ago$`)
	weekday   = regexp.MustCompile(`^(MON|TUE|WED|THU|FRI|SAT|SUN),? `)
	bareClock = regexp.MustCompile(`^\d\d?:\d\d`)
)

// dateLayouts have @ in the place of the time and its zone. Those with a month's
// name are what date(1) prints in English locales.
var (
	dateLayouts  = []string{"2006-01-02T@", "2006-01-02 @", "Jan 2 @ 2006", "2 Jan @ 2006", "2 Jan 2006 @"}
	clockLayouts = []string{"15:04:05", "15:04", "15", "3:04:05 PM", "3:04 PM"}
	zoneLayouts  = []string{"", "Z07:00", "Z0700", " Z07:00", " Z0700", " Z07", namedZone}
)

const namedZone = " MST"

// ParseTime parses a point in time:
//   - a date, or yesterday, today or tomorrow, with an optional time and zone
//   - a time alone, which is today's
//   - the output of date(1), or a mail log's timestamp without a year
//   - an age such as 2d or "2 days ago", or "now"
func ParseTime(text string, now time.Time) (time.Time, bool) {
	text = strings.Join(strings.Fields(text), " ")
	if isWord(text, "now") {
		return now, true
	}
	if age, ok := ParseSpan(agoSuffix.ReplaceAllString(text, "")); ok {
		return now.Add(-age), true
	}
	if t, ok := ParseDay(text, now); ok {
		return t, true
	}
	text = withDate(text, now)
	if t, ok := parseDateTime(text, now.Location()); ok {
		return t, t.Unix() > 0
	}
	return inLastYear(text, now, parseDateTime)
}

// inLastYear adds the year to a log's timestamp, which is from the last twelve months.
func inLastYear(text string, now time.Time, parse func(string, *time.Location) (time.Time, bool)) (time.Time, bool) {
	for _, year := range []int{now.Year(), now.Year() - 1} {
		if t, ok := parse(text+" "+strconv.Itoa(year), now.Location()); ok && t.Before(now.Add(day)) {
			return t, true
		}
	}
	return time.Time{}, false
}

// ParseDay parses a day without a time, and returns its start.
func ParseDay(text string, now time.Time) (time.Time, bool) {
	text = withDate(text, now)
	if t, ok := parseDate(text, now.Location()); ok {
		return t, true
	}
	return inLastYear(text, now, parseDate)
}

func parseDate(text string, local *time.Location) (time.Time, bool) {
	for _, layout := range []string{time.DateOnly, "Jan 2 2006", "2 Jan 2006"} {
		if t, err := time.ParseInLocation(layout, text, local); err == nil {
			return t, t.Unix() > 0
		}
	}
	return time.Time{}, false
}

// withDate returns text in upper case, without a weekday, and with a date for a day that is named or implied.
func withDate(text string, now time.Time) string {
	text = strings.ToUpper(strings.TrimSpace(text))
	if bareClock.MatchString(text) {
		text = "TODAY " + text
	}
	for i, word := range []string{"YESTERDAY", "TODAY", "TOMORROW"} {
		if first, _, _ := strings.Cut(text, " "); first == word {
			return now.AddDate(0, 0, i-1).Format(time.DateOnly) + text[len(first):]
		}
	}
	return weekday.ReplaceAllString(text, "")
}

func parseDateTime(text string, local *time.Location) (time.Time, bool) {
	for _, date := range dateLayouts {
		for _, clock := range clockLayouts {
			for _, zone := range zoneLayouts {
				if t, err := time.ParseInLocation(strings.Replace(date, "@", clock+zone, 1), text, local); err == nil {
					// Package time gives the offset 0 to a zone name that it does not know.
					name, _ := t.Zone()
					return t, zone != namedZone || t.Location() == local || name == "UTC" || name == "GMT"
				}
			}
		}
	}
	return time.Time{}, false
}
