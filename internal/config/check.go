package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// check reports the faults that tags cannot describe: values of a complicated form, and values that
// do not fit together.
func (d *decoder) check(c *Config) {
	d.checkServer(&c.Server)
	d.checkListeners(c)
	d.checkTLS(&c.TLS)
	d.checkID(c.IMAP.ID)
	d.checkHiddenCapabilities(c)
	d.checkAuth(&c.Auth)
	d.checkAuthSources(c)
	d.checkStore(c)
	d.checkUpstreams(c)
	d.checkPOP3(&c.POP3)
	d.checkQuota(c)
	d.checkMailboxes(c.Mailboxes.Default)
	d.checkSearch(&c.Search)
	d.ascending("events.retry_base", c.Events.RetryBase, "events.retry_max", c.Events.RetryMax)
	d.checkWebhooks(c)
	d.checkPush(c)
	d.checkWatches(c)
	d.checkCluster(c)
	d.checkHTTP("admin.listen", c.Admin.Listen, "127.0.0.1:8993")
	d.checkACME(&c.ACME)
	d.checkAutoconfig(c)
	d.checkConsole(c)
	d.checkAPI(c)
}

// ascending reports a fault if the upper of two limits is less than the lower one.
func (d *decoder) ascending(lowKey string, low time.Duration, highKey string, high time.Duration) {
	if high < low {
		d.fault(highKey, "%q; allowed: not less than %s", formatDuration(high), lowKey[strings.LastIndexByte(lowKey, '.')+1:])
	}
}

// together reports a fault if only one of two keys of a table has a value.
func (d *decoder) together(table, key, value, key2, value2 string) {
	if (value == "") != (value2 == "") && !d.faulty(table+"."+key) && !d.faulty(table+"."+key2) {
		d.fault(table+"."+key2, "%s and %s must be set together", key, key2)
	}
}

// checkChoices reports the elements of a list that are not allowed, or are repeated.
func (d *decoder) checkChoices(key string, list []string, allowed ...string) {
	for i, x := range list {
		key := fmt.Sprintf("%s[%d]", key, i)
		switch {
		case d.faulty(key):
		case !slices.Contains(allowed, x):
			d.fault(key, "%q; allowed: %s", x, strings.Join(allowed, ", "))
		case slices.Contains(list[:i], x):
			d.fault(key, "%q is given twice", x)
		}
	}
}

// A nameForm describes the allowed names of the tables in a list. Names are used in databases,
// directories, cursors and metrics.
type nameForm struct {
	pattern func() *regexp.Regexp
	text    string
}

var (
	longName  = nameForm{lazy.Regexp(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`), "lower-case letters, digits and hyphens"}
	shortName = nameForm{lazy.Regexp(`^[a-z0-9][a-z0-9-]{0,31}$`), "1 to 32 lower-case letters, digits and hyphens"}
)

// checkName checks the name of a table, and adds it to the names of earlier tables.
func (d *decoder) checkName(key, name string, form nameForm, earlier map[string]bool) {
	switch {
	case d.faulty(key):
	case !form.pattern().MatchString(name):
		d.fault(key, "%q; allowed: %s", name, form.text)
	case earlier[name]:
		d.fault(key, "%q is given twice", name)
	}
	earlier[name] = true
}
