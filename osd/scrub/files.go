package scrub

import (
	"encoding/json"
	"fmt"
	"os"

	"pillarbox/internal/core/disk"
	"pillarbox/objstore/durable"
)

func load[T savedState | savedDamage](name string, into *T) error {
	b, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	if err := durable.UnmarshalJSON(b, into); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func save[T savedState | savedDamage](name string, value T) error {
	b, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return disk.Replace(name, durable.AddChecksum(b))
}
