package main

import (
	"errors"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/filters"
)

// vacationFlags are those of "imapd user vacation".
type vacationFlags struct {
	subject, text     string
	firstDay, lastDay string
	off               bool
}

func (a *app) userVacation() *cobra.Command {
	var o vacationFlags
	cmd := &cobra.Command{
		Use:   "vacation NAME",
		Short: "Show, set or end a user's vacation reply",
		Long: `Show, set or end a user's vacation reply. It applies beside the user's script, and replaces a
reply of that script. --text replaces the whole reply, with its subject and days. The days are
those of this machine's time zone, or of the variable TZ.`,
		Example: `  imapd user vacation alice@example.org --text "I am back on 16 August." --last-day 2027-08-15
  imapd user vacation alice@example.org --off`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if o.text == "" && o.subject+o.firstDay+o.lastDay != "" {
				return usageErrorf("--subject, --first-day and --last-day need --text")
			}
			if o.text != "" && o.off {
				return usageErrorf("give either --text or --off")
			}
			if o.text != "" || o.off {
				if err := a.setVacation(args[0], o); err != nil {
					return err
				}
			}
			return a.showVacation(args[0])
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.text, "text", "", "`text` of the reply, or - for standard input")
	f.StringVar(&o.subject, "subject", "", "`subject` of the reply; without it, \"Auto: \" and that of the mail")
	f.StringVar(&o.firstDay, "first-day", "", "first `day` with replies, such as 2027-08-01; without it, they begin now")
	f.StringVar(&o.lastDay, "last-day", "", "last `day` with replies; without it, they go on until --off")
	f.BoolVar(&o.off, "off", false, "end the reply")
	return cmd
}

func (a *app) setVacation(user string, o vacationFlags) (err error) {
	v := filters.Vacation{Subject: o.subject, Text: o.text}
	v.Start, err = filters.StartOfDay(o.firstDay, time.Local)
	if err != nil {
		return usageErrorf("--first-day: %v", err)
	}
	v.End, err = filters.EndOfDay(o.lastDay, time.Local)
	if err != nil {
		return usageErrorf("--last-day: %v", err)
	}
	if o.text == "-" {
		v.Text, err = a.readVacationText()
		if err != nil {
			return err
		}
	}
	if !utf8.ValidString(v.Subject) || !utf8.ValidString(v.Text) { // JSON would repair it
		return errors.New("the vacation reply is not in UTF-8")
	}
	return a.change(admin.SetVacation{User: user, Vacation: v})
}

func (a *app) readVacationText() (string, error) {
	const maxInput = 64 << 10 // more than the operation accepts, also in UTF-16
	input, err := a.open("-")
	if err != nil {
		return "", err
	}
	defer input.Close()
	data, err := io.ReadAll(io.LimitReader(input, maxInput))
	if err != nil {
		return "", err
	}
	text := textfile.Decode(data)
	if text == "" { // it would end the reply
		return "", errors.New("the vacation reply has no text")
	}
	return text, nil
}

func (a *app) showVacation(user string) error {
	found, err := a.do(admin.GetSettings{User: user})
	if err != nil {
		return err
	}
	a.warnOfAll(found.Unavailable)
	if found.ScriptForwardings().Vacation {
		a.warn("the user's script has a vacation reply of its own, which is sent whenever this one is not")
	}
	v := found.Settings.Vacation
	lines := []string{v.String()}
	if v.Subject != "" {
		lines = append(lines, "Subject: "+v.Subject)
	}
	if v.Text != "" {
		lines = append(lines, "")
		lines = append(lines, strings.Split(strings.TrimRight(v.Text, "\n"), "\n")...)
	}
	return a.printf("%s\n", strings.Join(mapped(lines, display.Printable), "\n"))
}
