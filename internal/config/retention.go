package config

import (
	"fmt"
	"reflect"
	"time"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// suspension is added to a retention that may be meant as months. The sum is above the bounds of the
// settings, so it shows what the file has said, and no mail is old enough for it.
const suspension = 2 * 3650 * 24 * time.Hour

// onlyMinutes matches "6m", but not "360s" or "6m0s".
var onlyMinutes = lazy.Regexp(`^\+?[0-9.]+m$`)

// suspendIfAmbiguous changes the retention v, which the document writes as x.
func suspendIfAmbiguous(x any, v reflect.Value) {
	text, _ := x.(string)
	retention := time.Duration(v.Int())
	if onlyMinutes().MatchString(text) && retention > 0 && retention < time.Hour {
		v.SetInt(int64(retention + suspension))
	}
}

// AmbiguousRetentions returns a warning for each time after which mail is deleted that is written as
// "1m" to "59m", and may be meant as months. Such a setting has a value of 20 years.
func AmbiguousRetentions(c *Config) (list Faults) {
	check := func(key string, retention time.Duration) {
		if retention <= suspension {
			return
		}
		written := retention - suspension
		const text = `"%[1]gm" may mean minutes or months, so nothing is deleted because of it; ` +
			`write "%[2]gs" for minutes, or "%.0[3]fd" for months`
		problem := fmt.Sprintf(text, written.Minutes(), written.Seconds(), 30*written.Minutes())
		list = append(list, Fault{Key: key, Problem: problem})
	}
	check("store.deleted_retention", c.Store.DeletedRetention)
	check("store.removed_retention", c.Store.RemovedRetention)
	for i, m := range c.Mailboxes.Default {
		check(fmt.Sprintf("mailboxes.default[%d].expunge", i), m.Expunge)
	}
	return list
}
