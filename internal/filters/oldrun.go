package filters

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/sieve"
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
