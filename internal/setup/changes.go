package setup

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// A tomlTable is a table of a configuration file, without defaults.
type tomlTable = map[string]any

// settingChanges name the tables and keys of a configuration that a new one lacks, or has with
// other values. They have no values, since these may be secret.
type settingChanges struct{ lost, changed []string }

// warnOfLostSettings prints what replacing the configuration file by conf does to its settings.
func (s *setup) warnOfLostSettings(conf []byte) {
	old, err := os.ReadFile(s.ConfigFile)
	if err != nil || bytes.Equal(old, s.env.InstalledConfig) {
		return // nothing to lose, or writeConfig reports the error
	}
	var before, after tomlTable
	if toml.Unmarshal(old, &before) != nil || toml.Unmarshal(conf, &after) != nil {
		s.warnf("%s is not valid TOML, so its settings cannot be compared with the new ones", s.ConfigFile)
		return
	}
	var changes settingChanges
	changes.compareTables("", before, after)
	if len(changes.lost) > 0 {
		s.warnf("the new configuration drops these settings of %s:\n    %s\n"+
			"Repeat the flags of the earlier run, and copy your own changes back from the old file.",
			s.ConfigFile, strings.Join(changes.lost, ", "))
	}
	if len(changes.changed) > 0 {
		s.warnf("the new configuration changes these settings of %s:\n    %s",
			s.ConfigFile, strings.Join(changes.changed, ", "))
	}
}

// compareTables compares two versions of a table. prefix is its name with a dot, or "" for the file.
func (c *settingChanges) compareTables(prefix string, before, after tomlTable) {
	for _, key := range slices.Sorted(maps.Keys(before)) {
		c.compareValues(prefix+key, before[key], after[key])
	}
}

// compareValues compares two versions of a value. after is nil if the key is gone.
func (c *settingChanges) compareValues(name string, before, after any) {
	oldTable, wasTable := before.(tomlTable)
	newTable, isTable := after.(tomlTable)
	oldList, wasList := before.([]tomlTable)
	newList, isList := after.([]tomlTable)
	switch {
	case after == nil && wasTable:
		c.lost = append(c.lost, "["+name+"]")
	case after == nil && wasList:
		c.lost = append(c.lost, "[["+name+"]]")
	case after == nil:
		c.lost = append(c.lost, name)
	case wasTable && isTable:
		c.compareTables(name+".", oldTable, newTable)
	case wasList && isList:
		c.compareLists(name, oldList, newList)
	case !reflect.DeepEqual(before, after):
		c.changed = append(c.changed, name)
	}
}

// compareLists compares two versions of an array of tables, such as [[listen]]. Entries that have
// only moved are left out, and the others are paired in their order.
func (c *settingChanges) compareLists(name string, before, after []tomlTable) {
	contains := func(list []tomlTable, entry tomlTable) bool {
		return slices.ContainsFunc(list, func(other tomlTable) bool { return reflect.DeepEqual(entry, other) })
	}
	added := slices.DeleteFunc(slices.Clone(after), func(entry tomlTable) bool { return contains(before, entry) })
	for i, entry := range before {
		entryName := fmt.Sprintf("%s[%d]", name, i)
		switch {
		case contains(after, entry):
		case len(added) == 0:
			c.lost = append(c.lost, entryName)
		default:
			c.compareTables(entryName+".", entry, added[0])
			added = added[1:]
		}
	}
}
