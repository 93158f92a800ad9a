package fusefs

import (
	"errors"
	"fmt"
	"regexp"

	"golang.org/x/sys/unix"
)

// The kernel truncates mount options at one page, so the length is limited.
const maxContext = 2048

var contextSyntax = regexp.MustCompile(`^[\w.-]+:[\w.-]+:[\w.-]+(:[\w.,:-]+)?$`)

// CheckSELinuxContext checks the syntax of a value for Options.SELinuxContext.
func CheckSELinuxContext(label string) error {
	if len(label) > maxContext || !contextSyntax.MatchString(label) {
		return fmt.Errorf("%q is not an SELinux context, such as system_u:object_r:mail_spool_t:s0", label)
	}
	return nil
}

// mountLabeled calls mount with the options in data and, unless it is empty, an SELinux context.
func mountLabeled(data, label string, mount func(data string) error) error {
	if label == "" {
		return mount(data)
	}
	if err := CheckSELinuxContext(label); err != nil {
		return err
	}
	err := mount(data + `,context="` + label + `"`) // a list of categories contains commas
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EACCES) {
		return fmt.Errorf("context=%s: %w; check that SELinux is enabled and that its policy allows this context", label, err)
	}
	return err
}
