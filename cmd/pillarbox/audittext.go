package main

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"pillarbox/internal/core/units"
	"pillarbox/internal/ops/audit"
	"pillarbox/mon/monapi"
)

// auditText shows an entry as an admin would type the command. The log has the request that the monitors
// received, with inode numbers, seconds and JSON. An entry that no rewording recognizes stays as it is.
func auditText(command string) string {
	words, ok := splitCommand(command)
	if !ok {
		return command
	}
	for _, reword := range auditRewordings {
		if typed := reword(words); typed != nil {
			return monapi.CommandText(typed...)
		}
	}
	return command
}

// splitCommand reverses monapi.CommandText. It fails for a text that was shortened inside a quoted word.
func splitCommand(text string) (words []string, ok bool) {
	for rest := text; rest != ""; {
		word, after, _ := strings.Cut(rest, " ")
		if strings.HasPrefix(rest, `"`) {
			quoted, err := strconv.QuotedPrefix(rest)
			if err != nil {
				return nil, false
			}
			word, _ = strconv.Unquote(quoted) // QuotedPrefix has checked it
			after = strings.TrimPrefix(rest[len(quoted):], " ")
		}
		words, rest = append(words, word), after
	}
	return words, monapi.CommandText(words...) == text
}

// rewording returns the words to show for an entry, or nil if it is about another command.
type rewording func(entry []string) []string

// rewordRequest words a monitor command by its request. It keeps --force.
func rewordRequest[Req, Res any](c monapi.Command[Req, Res], typed func(Req) []string) rewording {
	return func(entry []string) []string {
		var words []string
		options := map[string]string{}
		for _, word := range entry {
			option, isOption := strings.CutPrefix(word, "--")
			if name, value, _ := strings.Cut(option, "="); isOption {
				options[name] = value
			} else {
				words = append(words, word)
			}
		}
		req, ok := c.Recognize(words, options)
		if !ok {
			return nil
		}
		if slices.Contains(entry, "--force") {
			return append(typed(req), "--force")
		}
		return typed(req)
	}
}

// rewordBytes gives a unit to the number that follows a command's path.
func rewordBytes(c audit.Command) rewording {
	name := c.Words()
	return func(entry []string) []string {
		at := len(name) + 1
		if len(entry) <= at || !slices.Equal(entry[:len(name)], name) {
			return nil
		}
		bytes, err := strconv.ParseUint(entry[at], 10, 64)
		if err != nil {
			return nil
		}
		return slices.Replace(slices.Clone(entry), at, at+1, limitWord(bytes))
	}
}

// withoutRedacted leaves out an option that the log has no value for.
func withoutRedacted(s monapi.Spec) rewording {
	return func(entry []string) []string {
		if !s.Begins(entry) {
			return nil
		}
		return slices.DeleteFunc(slices.Clone(entry), func(word string) bool {
			return strings.HasPrefix(word, "--secret") && strings.HasSuffix(word, "=REDACTED")
		})
	}
}

var auditRewordings = []rewording{
	rewordRequest(monapi.TrashSet, func(r monapi.TrashRule) []string {
		return timing(r.Defer, "trash", "set", r.Path, secondsWord(r.Seconds))
	}),
	rewordRequest(monapi.TrashUnset, func(r monapi.TrashRuleDir) []string {
		return timing(r.Defer, "trash", "rm", ruleDirWord(monapi.RuleDir{Dir: r.Dir, Path: r.Path}))
	}),
	rewordRequest(monapi.HoldSet, holdWords),
	rewordRequest(monapi.HoldLock, func(r monapi.RuleDir) []string { return []string{"hold", "lock", ruleDirWord(r)} }),
	rewordRequest(monapi.HoldRemove, func(r monapi.RuleDir) []string { return []string{"hold", "rm", ruleDirWord(r)} }),
	rewordRequest(monapi.TierSet, func(r monapi.TierRule) []string {
		if r.Seconds == 0 {
			return []string{"tier", "set", r.Path, off}
		}
		return []string{"tier", "set", r.Path, r.Pool, secondsWord(r.Seconds)}
	}),
	rewordRequest(monapi.TierUnset, func(r monapi.RuleDir) []string { return []string{"tier", "rm", ruleDirWord(r)} }),
	rewordRequest(monapi.PoolRuleSet, func(r monapi.PoolRule) []string { return []string{"pool", "set", r.Path, r.Pool} }),
	rewordRequest(monapi.PoolRuleRemove, func(r monapi.PoolRuleDir) []string { return []string{"pool", "rm", r.Path} }),
	rewordRequest(monapi.BackupMaxAge, func(r monapi.MaxAge) []string { return []string{"backup", "max-age", spanWord(r.Age)} }),
	rewordRequest(monapi.S3QuotaSet, func(r monapi.S3Quota) []string { return []string{"s3", "quota", "set", r.User, limitWord(r.Bytes)} }),
	rewordRequest(monapi.S3Grant, func(r monapi.Grant) []string { return []string{"s3", "grant", r.Bucket, r.User, string(r.Right)} }),
	rewordRequest(monapi.HostSet, hostWords),
	rewordBytes(audit.QuotaSet), rewordBytes(audit.ImageCreate), rewordBytes(audit.ImageResize),
	withoutRedacted(monapi.AlertsSet.Spec), withoutRedacted(monapi.AlertsRestore.Spec),
	withoutRedacted(monapi.AccessCreate.Spec), withoutRedacted(monapi.AccessRestore.Spec),
}

// timing marks a change that did not wait for the grace period of a shorter retention, as with --yes.
func timing(deferred bool, words ...string) []string {
	if deferred {
		return words
	}
	return append(words, "(immediate)")
}

func holdWords(h monapi.Hold) []string {
	words := []string{"hold", "set", h.Path}
	if h.Seconds != 0 {
		words = append(words, "--keep="+secondsWord(h.Seconds))
	}
	if h.Until != 0 {
		words = append(words, "--until="+time.Unix(h.Until, 0).Format(time.RFC3339))
	}
	return timing(h.Defer, words...)
}

func hostWords(h monapi.HostReport) []string {
	words := []string{"host", "set", h.Name}
	if len(h.Credentials) > 0 {
		words = append(words, "--credentials="+strings.Join(h.Credentials, ","))
	}
	for _, job := range h.Jobs {
		words = append(words, "--job="+string(job.Kind)+when(job.Place != "", ":"+job.Place))
	}
	return words
}

// ruleDirWord falls back on the inode number, because older entries have no path.
func ruleDirWord(r monapi.RuleDir) string {
	if r.Path == "" {
		return "inode=" + strconv.FormatUint(uint64(r.Dir), 10)
	}
	return r.Path
}

func secondsWord(n int64) string {
	if d := time.Duration(n) * time.Second; int64(d/time.Second) == n {
		return spanWord(d)
	}
	return strconv.FormatInt(n, 10) + "s"
}

func spanWord(d time.Duration) string {
	text := units.Retention(d)
	if hours, whole := strings.CutSuffix(text, "h0m0s"); whole {
		return hours + "h"
	}
	return text
}

// limitWord uses a unit only if that loses no byte.
func limitWord(bytes uint64) string {
	if bytes == 0 {
		return "unlimited"
	}
	for _, rounded := range []string{humanize.IBytes(bytes), humanize.Bytes(bytes)} {
		if n, err := humanize.ParseBytes(rounded); err == nil && n == bytes {
			return strings.NewReplacer(".0 ", "", " ", "").Replace(rounded)
		}
	}
	return strconv.FormatUint(bytes, 10) + "B"
}
