package main

import (
	"errors"
	"io/fs"

	"pillarbox/cmd/internal/admin"
	"pillarbox/cmd/internal/settings"
	"pillarbox/mon/member"
)

// hostSettingsFile is the settings file of the packaged services.
const hostSettingsFile = member.DefaultDir + "/pillarbox.toml"

// hostSettings is the content of hostSettingsFile. It is empty if the file is missing.
type hostSettings struct{ file *settings.File }

func loadHostSettings() (hostSettings, error) {
	file, err := settings.Load(hostSettingsFile, settingsSchema())
	if errors.Is(err, fs.ErrNotExist) {
		return hostSettings{&settings.File{}}, nil
	}
	return hostSettings{file}, err
}

// values returns the values of a key, which [mount] may also have among its options.
func (h hostSettings) values(table, key string) (values []string) {
	list, _ := h.file.Settings(table, "") // fails only for an instance
	for _, s := range list {
		switch s.Key {
		case key:
			values = append(values, s.Values...)
		case optionsKey:
			given, _ := parseOptionList(s.Values[0], allMountOptions()) // Load has checked them
			for _, o := range given {
				if o.key() == key {
					values = append(values, o.value)
				}
			}
		}
	}
	return values
}

func (h hostSettings) value(table, key string) string {
	if values := h.values(table, key); len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

func (h hostSettings) mountPoint() string { return h.value(mountTable, mountpointKey) }

func (h hostSettings) store() admin.Host {
	return admin.Host{
		Point: h.mountPoint(), Data: h.value(mountTable, "data"), Conf: h.value(mountTable, "conf"),
		HasOSDs: len(h.file.Instances("osd")) > 0, HasPools: h.value(mountTable, "pool") != "",
	}
}

func hostStore() (admin.Host, error) {
	h, err := loadHostSettings()
	if err != nil {
		return admin.Host{}, err
	}
	return h.store(), nil
}
