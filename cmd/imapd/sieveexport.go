package main

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/filters/scriptdir"
)

func (a *app) sieveExport() *cobra.Command {
	return &cobra.Command{
		Use:   "export DIR",
		Short: "Write all scripts into a directory, for Dovecot",
		Long: `Write the scripts of all users into a new or empty directory, in the layout that "imapd sieve
import" and Dovecot read. Each alias gets a link to the directory of its user. The rules in
sieve.before and sieve.after are not exported. The scripts stay in the store, with a mark for a later import.

Only the owner can read the files, so give them to Dovecot's user: chown -R mail: DIR

The exit code is 3 if a script could not be written, for example because its name is too long for
a file.`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return a.exportScripts(args[0]) },
	}
}

func (a *app) exportScripts(dir string) error {
	if _, err := a.configWithStore(); err != nil {
		return err
	}
	users, err := a.do(admin.ListUsers{})
	if err != nil {
		return err
	}
	w, err := scriptdir.Create(dir)
	if err != nil {
		return err
	}
	exported, failed, err := a.writeHomes(w, users)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	const summary = "exported: %s; failed: %d\nIf Dovecot is to use them, run: chown -R mail: %s\n"
	if err := a.printf(summary, display.Count(exported, "user"), failed, display.ShellWord(dir)); err != nil {
		return err
	}
	if failed > 0 {
		return &exitError{exitFaults, fmt.Errorf("the scripts of %s are incomplete", display.Count(failed, "user"))}
	}
	return nil
}

// writeHomes counts the users who have scripts. It returns an error only if the store fails.
func (a *app) writeHomes(w *scriptdir.Writer, users []admin.User) (exported, failed int, _ error) {
	for _, u := range users {
		set, err := a.do(admin.GetScripts{User: u.Name})
		if err != nil {
			return exported, failed, err
		}
		settings := set.Settings.Script()
		if len(set.Texts) == 0 && settings == "" {
			continue
		}
		if settings != "" {
			a.warn(fmt.Sprintf("the vacation reply and forwarding of %s are in %s, which neither Dovecot nor an import reads by itself",
				u.Name, scriptdir.SettingsFile))
		}
		a.warnOfExtensions(u.Name, set)
		err = w.Write(u.Name, u.Aliases, scriptdir.Scripts{Texts: set.Strings(), Active: set.Active, Settings: settings})
		if err != nil {
			failed++
			fmt.Fprintln(a.stdout, display.Printable(u.Name+": "+err.Error()))
			continue
		}
		exported++
		if _, err := a.do(admin.MarkScriptsExported{User: u.Name}); err != nil {
			a.warn(fmt.Sprintf("a later import may skip %s, because the export is not recorded: %v", u.Name, err))
		}
	}
	return exported, failed, nil
}

// extensionsOffInDovecot are the extensions of Starling that Dovecot has only on request.
var extensionsOffInDovecot = []string{"special-use", "vacation-seconds"}

// warnOfExtensions names the extensions without which Dovecot would deliver a user's mail unfiltered.
func (a *app) warnOfExtensions(user string, set admin.ScriptSet) {
	for _, extension := range extensionsOffInDovecot {
		for _, text := range set.Texts {
			if bytes.Contains(text, []byte(`"`+extension+`"`)) {
				a.warn(fmt.Sprintf("a script of %s needs %s: add it to Dovecot's sieve_extensions", user, extension))
				break
			}
		}
	}
}
