package mailmerge

import "testing"

func FuzzParseName(f *testing.F) {
	for name, flags := range map[string]string{"1.mx": "", "1.mx:2,": "", "1.mx:2,STab": "STab", "1.mx:2,S.locked": "S", "1.mx:2,Sa,ext": "Sa", "1.mx.locked": ""} {
		if f.Add(name); ParseName(name).Flags != flags {
			f.Errorf("%q has the flags %q, want %q", name, ParseName(name).Flags, flags)
		}
	}
	f.Fuzz(func(t *testing.T, name string) {
		if got := ParseName(name).String(); got != name {
			t.Errorf("%q has become %q", name, got)
		}
	})
}

func TestFlagsOfDropsSuffix(t *testing.T) {
	for name, want := range map[string]string{"1.mx:2,S.bak": "1.mx:2,S", "1.mx:2,.FSabk": "1.mx:2,FS", "1.mx:2,.bak": "1.mx:2,", "1.mx:2,.CRYPT": "1.mx:2,"} {
		if got := ParseName(name).FlagsOf(ParseName(name)).String(); got != want {
			t.Errorf("%q has become %q, want %q", name, got, want)
		}
	}
}
