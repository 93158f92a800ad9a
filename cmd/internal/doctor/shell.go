package doctor

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// findProgram returns the path of the first installed program, or "". The PATH of cron lacks sbin.
func findProgram(names ...string) string {
	for _, name := range names {
		for _, dir := range []string{"", "/usr/local/sbin/", "/usr/local/bin/", "/usr/sbin/"} {
			if path, err := exec.LookPath(dir + name); err == nil {
				return path
			}
		}
	}
	return ""
}

// output runs a program. Its error omits the program's messages, which may quote a password.
func output(ctx context.Context, name string, args ...string) (string, error) {
	path := findProgram(name)
	if path == "" {
		return "", fmt.Errorf("%s is not installed", name)
	}
	ctx, cancel := context.WithTimeout(ctx, timeLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s failed (%w); run it to see why", shell(name+strings.Repeat(" %s", len(args)), args...), err)
	}
	return string(out), nil
}

// assignments parses lines of the form "name = value".
func assignments(text string) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(line, "="); ok {
			values[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return values
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// shell formats a command line, and quotes each argument as one word.
func shell(format string, words ...string) string {
	args := make([]any, len(words))
	for i, word := range words {
		if args[i] = word; !plainWord.MatchString(word) {
			args[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return fmt.Sprintf(format, args...)
}

// printLines returns a command that prints lines.
func printLines(lines ...string) string {
	return shell(`printf '%%s\n'`+strings.Repeat(" %s", len(lines)), lines...)
}
