package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

func (a *app) sieveCommand() *cobra.Command {
	command := func(use, short string, least, most int, run func(args []string) error) *cobra.Command {
		return &cobra.Command{Use: use, Short: short, Args: cobra.RangeArgs(least, most),
			RunE: func(_ *cobra.Command, args []string) error { return run(append(args, "", "")) }}
	}
	var none bool
	activate := command("activate USER [NAME]", "Choose the script that filters a user's mail", 1, 2, func(args []string) error {
		if none == (args[1] != "") {
			return usageErrorf("give a name, or --none")
		}
		return a.change(admin.ChangeScripts{User: args[0], Activate: &args[1]})
	})
	activate.Flags().BoolVar(&none, "none", false, "filter with no script")
	var from string
	test := command("test USER FILE", "Show what would happen to a mail", 2, 2, func(args []string) error { return a.testSieve(args[0], args[1], from) })
	test.Flags().StringVar(&from, "from", "", "the sender in the envelope")
	var dryRun bool
	imp := command("import DIR", "Copy the scripts in Dovecot's directories DIR/DOMAIN/USER", 1, 1, func(args []string) error {
		if dryRun {
			return a.checkSieveDir(args[0])
		}
		return a.importSieve(args[0])
	})
	imp.Flags().BoolVar(&dryRun, "dry-run", false, "only name the active scripts that do not compile; this needs no store")
	return group(&cobra.Command{Use: "sieve", Short: "Show, change and import the users' filters"},
		command("list [USER]", "Show the scripts of one user or of all, and where they redirect mail", 0, 1, a.listSieve),
		command("get USER NAME", "Print a script", 2, 2, func(args []string) error {
			set, err := a.do(admin.GetScripts{User: args[0]})
			if text, ok := set.Scripts[args[1]]; ok {
				return a.printf("%s", text)
			}
			return errors.Join(err, fmt.Errorf("there is no script %q", args[1]))
		}),
		command("put USER NAME FILE", "Check and store a script; - is the standard input", 3, 3, func(args []string) error {
			text, err := a.readAll(args[2])
			if err != nil {
				return err
			}
			return a.change(admin.ChangeScripts{User: args[0], Put: map[string]string{args[1]: string(text)}})
		}),
		activate,
		command("delete USER NAME", "Delete a script", 2, 2, func(args []string) error {
			return a.change(admin.ChangeScripts{User: args[0], Delete: args[1]})
		}),
		test,
		imp)
}

func (a *app) checkSieveDir(dir string) (faults error) {
	homes, _ := filepath.Glob(filepath.Join(dir, "[^.]*", "*", ".dovecot.sieve"))
	for _, link := range homes {
		scripts, active, err := readHome(filepath.Dir(link))
		if err = errors.Join(err, filters.Check(scripts[active], true)); err != nil {
			faults = errors.Join(faults, fmt.Errorf("%s: %w", link, err))
		}
	}
	return faults
}

func (a *app) readAll(file string) ([]byte, error) {
	f, err := a.open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

func (a *app) listSieve(args []string) (err error) {
	users := args[:1]
	if args[0] == "" {
		if users, err = a.userNames(); err != nil {
			return err
		}
	}
	var rows [][]any
	for _, user := range users {
		set, err := a.do(admin.GetScripts{User: user})
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(set.Scripts)) {
			row := []any{user, name, "", ""}
			if name == set.Active {
				row[2], row[3] = "active", strings.Join(set.Redirects(), ",")
			}
			rows = append(rows, row)
		}
	}
	return writeTable(a.stdout, rows, "USER\tSCRIPT\tSTATE\tREDIRECTS", func(row []any) []any { return row })
}

// warnOfRedirects names the addresses that get a user's mail in spite of a lock.
func (a *app) warnOfRedirects(user string) {
	if set, _ := a.do(admin.GetScripts{User: user}); set.Redirects() != nil {
		a.warn(fmt.Sprintf(`a filter still redirects mail to %s; "imapd sieve activate %s --none" stops it`, strings.Join(set.Redirects(), ", "), user))
	}
}

// A trialHost has all mailboxes, and has seen nothing.
type trialHost map[string]string

func (trialHost) MailboxExists(string) (bool, error) { return true, nil }
func (trialHost) Seen(string) (bool, error)          { return false, nil }
func (h trialHost) Script(name string, global bool) (*sieve.Script, error) {
	if text, ok := h[name]; ok && !global {
		return sieve.Compile(text)
	}
	return nil, nil
}

func (a *app) testSieve(user, file, from string) error {
	c, err := a.config()
	if err != nil {
		return err
	}
	text, readErr := a.readAll(file)
	site, siteErr := filters.Site(c.Sieve.Before)
	set, err := a.do(admin.GetScripts{User: user})
	if err := errors.Join(readErr, siteErr, err); err != nil {
		return err
	}
	text = bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\n"), []byte("\r\n"))
	header, _, _ := bytes.Cut(text, []byte("\r\n\r\n"))
	r, err := set.Run(site, func(err error) { a.warn(err.Error()) }, sieve.Mail{
		Header: slices.Concat(header, []byte("\r\n")), Text: bytes.NewReader(text), Size: int64(len(text)),
		From: from, To: user, User: user, Delimiter: c.Auth.DetailSeparators, Now: time.Now(), Host: trialHost(set.Scripts),
	})
	for _, copy := range r.Copies {
		fmt.Fprintln(a.stdout, map[bool]string{true: "keep", false: "fileinto " + copy.Mailbox}[copy.Mailbox == ""], strings.Join(copy.Flags, " "))
	}
	for _, to := range r.Redirects {
		fmt.Fprintln(a.stdout, "redirect", to)
	}
	if r.Vacation != nil {
		fmt.Fprintln(a.stdout, "vacation")
	}
	if r.Rejection != nil {
		fmt.Fprintln(a.stdout, "reject")
	} else if r.Copies == nil && r.Redirects == nil {
		fmt.Fprintln(a.stdout, "discard")
	}
	return err
}

// readHome returns the scripts in a user's directory. It follows no links.
func readHome(home string) (scripts map[string]string, active string, _ error) {
	scripts = map[string]string{}
	files, err := os.ReadDir(filepath.Join(home, "sieve"))
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), ".sieve"); ok && f.Type().IsRegular() {
			text, readErr := os.ReadFile(filepath.Join(home, "sieve", f.Name()))
			scripts[name], err = string(text), errors.Join(err, readErr)
		}
	}
	link := filepath.Join(home, ".dovecot.sieve")
	if target, linkErr := os.Readlink(link); linkErr == nil {
		active = strings.TrimSuffix(filepath.Base(target), ".sieve")
		if _, gone := os.Stat(link); gone != nil {
			active = ""
		}
	} else if text, readErr := os.ReadFile(link); readErr == nil {
		active, scripts["dovecot.orig"] = "dovecot.orig", string(text)
	}
	return scripts, active, err
}

func (a *app) importSieve(dir string) error {
	c, err := a.config()
	if err != nil {
		return err
	}
	domains, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if len(domains) == 0 {
		return fmt.Errorf("%s is empty: is it mounted?", dir)
	}
	imported, failed := 0, 0
	for _, domain := range domains {
		if !domain.IsDir() || domain.Name()[0] == '.' {
			continue
		}
		homes, err := os.ReadDir(filepath.Join(dir, domain.Name()))
		if err != nil {
			return err
		}
		for _, home := range homes {
			if !home.IsDir() { // the link of an alias
				continue
			}
			user := home.Name() + "@" + domain.Name()
			scripts, active, err := readHome(filepath.Join(dir, domain.Name(), home.Name()))
			if err == nil && len(scripts) == 0 {
				continue
			}
			has, hasErr := a.do(admin.GetScripts{User: user})
			if kind := mailbox.KindOf(hasErr); kind == mailbox.NonExistent || kind == mailbox.Cannot || has.Touched {
				fmt.Fprintf(a.stdout, "%s: skipped, because %s\n", user, map[bool]string{true: "the user has had scripts", false: "no user has this name"}[has.Touched])
				continue
			}
			if err = errors.Join(err, hasErr); err == nil {
				err = a.change(admin.ChangeScripts{User: user, Put: scripts, Activate: &active, Import: true})
			}
			if err != nil {
				failed++
				fmt.Fprintf(a.stdout, "%s: %v\n", user, err)
			} else {
				imported++
			}
		}
	}
	fmt.Fprintf(a.stdout, "imported the scripts of %d users\n", imported)
	if failed > 0 {
		return &exitError{exitFaults, fmt.Errorf("those of %d users are not imported: correct them, or remove their .dovecot.sieve, and repeat the command", failed)}
	}
	if _, err := os.Stat(filepath.Join(dir, "spam.sieve")); err == nil && c.Sieve.Before == "" {
		a.warn("spam.sieve no longer runs: name a copy of it in sieve.before")
	}
	link := filepath.Join(c.Server.DataDir, node.ScriptsLink)
	linked, linkErr := os.Stat(link)
	if read, err := os.Stat(dir); err == nil && linkErr == nil && os.SameFile(linked, read) {
		return os.Remove(link)
	}
	return nil
}
