package main

import (
	"errors"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"
)

var groupedDigits = regexp.MustCompile(`^\d{1,3}(,\d{3})+(\.\d+)?\D*$`)

// parseSize parses a size such as 5GiB. It refuses a decimal comma, which
// humanize.ParseBytes would drop.
func parseSize(text string) (uint64, error) {
	if strings.Contains(text, ",") && !groupedDigits.MatchString(text) {
		return 0, errors.New("use a decimal point")
	}
	return humanize.ParseBytes(text)
}
