package objstore

import (
	"cmp"
	"fmt"
	"slices"
)

// dirRule is a setting of the store, a domain or an account. Lists of them are sorted by directory.
type dirRule interface {
	directory() (dir Ino, path string)
}

func searchRule[R dirRule](rules []R, dir Ino) (int, bool) {
	return slices.BinarySearchFunc(rules, dir, func(r R, dir Ino) int {
		own, _ := r.directory()
		return cmp.Compare(own, dir)
	})
}

// withRule adds a rule, or replaces the rule of the same directory.
func withRule[R dirRule](rules []R, r R) []R {
	dir, _ := r.directory()
	i, found := searchRule(rules, dir)
	if !found {
		return slices.Insert(rules, i, r)
	}
	rules[i] = r
	return rules
}

// nearestRule returns the rule of the first directory that has one, else the store's, else fallback.
func nearestRule[R dirRule](rules []R, dirs []Ino, fallback R) R {
	for _, dir := range dirs {
		if i, found := searchRule(rules, dir); found {
			return rules[i]
		}
	}
	if i, found := searchRule(rules, VolumeRoot(RootVolume)); found {
		return rules[i]
	}
	return fallback
}

// directoryFault describes the first rule that is out of order or on an invalid directory.
func directoryFault[R dirRule](kind string, rules []R) string {
	var previous Ino
	for i, r := range rules {
		dir, path := r.directory()
		switch {
		case i > 0 && previous >= dir:
			return fmt.Sprintf("the %s rule for %q is repeated or out of order", kind, path)
		case dir.Volume() != RootVolume && !dir.IsVolumeRoot():
			return fmt.Sprintf("the %s rule for %q is inside an account", kind, path)
		}
		previous = dir
	}
	return ""
}
