package setup

import "testing"

func FuzzWithoutMount(f *testing.F) {
	for text, want := range map[string]string{
		"# why\n\n[Unit]\nRequires=pillarbox-mount.service\nAfter=pillarbox-mount.service\n": "",
		"[Unit]\nAfter = a.service pillarbox-mount.service\n[Service]\nNice=1\n":             "[Unit]\nAfter=a.service\n[Service]\nNice=1\n",
		"#Requires=pillarbox-mount.service\nNice=1":                                          "#Requires=pillarbox-mount.service\nNice=1",
	} {
		if got, changed := withoutMount(text); got != want || changed != (text != want) {
			f.Errorf("%q becomes %q (changed: %v)", text, got, changed)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		rest, _ := withoutMount(text)
		if again, changed := withoutMount(rest); changed || again != rest {
			t.Errorf("%q becomes %q, and then %q", text, rest, again)
		}
	})
}
