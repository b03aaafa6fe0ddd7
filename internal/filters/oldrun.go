package filters

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// MaxScript is the size of the largest script.
const MaxScript = 256 << 10

// ValidName reports whether a script may have a name.
func ValidName(name string) bool {
	return name != "" && len(name) <= 512 && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// Check returns the reason why a script cannot be saved.
func Check(text string, maySend bool) error {
	if len(text) > MaxScript {
		return errors.New("the script is too large")
	}
	script, err := sieve.Compile(text)
	if err != nil {
		return err
	}
	if redirects, replies := script.Sends(); !maySend && (replies || redirects != nil) {
		return errors.New("this server cannot redirect or reply, because its administrator has not set sieve.smtp")
	}
	return nil
}

// Site reads the site's rules. It returns nil without a file.
func Site(file string) (*sieve.Script, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return sieve.Compile(string(text))
}

// Redirects returns the addresses to which mail may go. The active script can include any other.
func (s Set) Redirects() (list []string) {
	active, ok := s.Scripts[s.Active]
	for _, name := range slices.Sorted(maps.Keys(s.Scripts)) {
		script, err := sieve.Compile(s.Scripts[name])
		if ok && err == nil && (name == s.Active || strings.Contains(strings.ToLower(active), "include")) {
			redirects, _ := script.Sends()
			list = append(list, redirects...)
		}
	}
	return list
}

// Run runs the site's rules, and then the active script if they have kept the mail. It calls failed for a faulty
// script, which keeps the mail. Its errors are those of the host.
func (s Set) Run(site *sieve.Script, failed func(error), m sieve.Mail) (sieve.Result, error) {
	keep := func(r sieve.Result, err error) (sieve.Result, error) {
		if _, faulty := errors.AsType[*sieve.Error](err); faulty {
			failed(err)
			return sieve.Result{Copies: []sieve.Copy{{}}}, nil
		}
		return r, err
	}
	r := sieve.Result{Copies: []sieve.Copy{{}}}
	var err error
	if site != nil {
		r, err = keep(site.Run(m))
	}
	kept := slices.IndexFunc(r.Copies, func(c sieve.Copy) bool { return c.Mailbox == "" })
	text, active := s.Scripts[s.Active]
	if err != nil || kept < 0 || !active {
		return r, err
	}
	var own sieve.Result
	script, err := sieve.Compile(text)
	if err == nil {
		own, err = script.Run(m)
	}
	own, err = keep(own, err)
	for i := range own.Copies {
		own.Copies[i].Flags = append(own.Copies[i].Flags, r.Copies[kept].Flags...)
	}
	own.Copies = append(own.Copies, slices.Delete(r.Copies, kept, kept+1)...)
	own.Redirects, own.Seen = append(own.Redirects, r.Redirects...), append(own.Seen, r.Seen...)
	if own.Vacation == nil {
		own.Vacation = r.Vacation
	}
	return own, err
}

const seenKind = "sieve-seen"

var errUnchanged = errors.New("unchanged")

func current(value []byte) bool {
	until, _ := strconv.ParseInt(string(value), 10, 64)
	return until > time.Now().UnixMilli()
}

// Seen reports whether an account has an unexpired record. Entries have no method that reads one key.
func Seen(ctx context.Context, s mailstore.Entries, account mailbox.AccountID, key string) (seen bool, _ error) {
	err := s.ChangeEntry(ctx, seenKind, account, key, func(old []byte) ([]byte, []mailbox.Event, error) {
		seen = current(old)
		return nil, nil, errUnchanged
	})
	if errors.Is(err, errUnchanged) {
		err = nil
	}
	return seen, err
}

// Record writes a record, and reports whether there was none. An existing one is extended only if renew is set.
func Record(ctx context.Context, s mailstore.Entries, account mailbox.AccountID, seen sieve.Seen, renew bool) (isNew bool, _ error) {
	err := s.ChangeEntry(ctx, seenKind, account, seen.Key, func(old []byte) ([]byte, []mailbox.Event, error) {
		if isNew = !current(old); !isNew && !renew {
			return old, nil, nil
		}
		return strconv.AppendInt(nil, time.Now().Add(seen.For).UnixMilli(), 10), nil, nil
	})
	return isNew, err
}
