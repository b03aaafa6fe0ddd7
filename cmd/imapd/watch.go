package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/mailwatch"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// exitTimeout is the exit code if --timeout ends before --count is reached. It is that of timeout(1).
const exitTimeout = 124

// watchFlags are the flags of imapd watch.
type watchFlags struct {
	server      importFrom // address, TLS and credentials, with the flags of imapd import --from
	user        string
	mailboxes   []string
	state       string
	interval    time.Duration
	unseen      bool
	onlyArrived bool
	text        string
	exec        string
	count       int // 0: no limit
	timeout     time.Duration
}

func (a *app) watchCommand() *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use:   "watch --upstream SERVER --user NAME",
		Short: "Print a line of JSON, or run a command, for each new mail on any IMAP server",
		Long: `Print a line of JSON, or run a command, for each new mail of an account on any IMAP server.
This needs no configuration, and changes nothing on the server. After a failure it connects
again, and reports the mail that has arrived meanwhile. It ends at a signal, when the reader of
its output has gone, or as --count and --timeout say. See docs/guides/watch.md.`,
		Example: `  imapd watch --upstream imap.example.org --user alice | jq -r .message.subject
  imapd watch --upstream imap.example.org --user alice --password-file pw --state alice.json \
      --mailbox '*' --arrived --exec ./on-mail
  imapd watch --upstream imap.example.org --user test --password-file pw --count 1 --timeout 2m --text 64KiB`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := f.check(cmd.Flags().Changed)
			if err != nil {
				return &exitError{exitUsage, err}
			}
			w := watchRunner{
				flags:    &f,
				stdout:   a.stdout,
				stderr:   a.stderr,
				password: func() (string, error) { return a.importPassword(&f.server) },
				warn:     a.warnOfTokenFile,
			}
			return w.run(cmd.Context())
		},
	}
	s := cmd.Flags()
	s.StringVar(&f.server.url, "upstream", "", "the `server`: host or host:port for TLS, or imap://host for STARTTLS")
	s.StringVarP(&f.user, "user", "u", "", "the login `name`")
	s.StringArrayVar(&f.mailboxes, "mailbox", []string{"INBOX"},
		"`name` of a mailbox to watch, with / between levels, or a pattern such as '*' or 'Lists/%' (repeatable)")
	s.StringVar(&f.state, "state", "", "`file` that keeps the position, so that the next run continues there")
	s.DurationVar(&f.interval, "interval", time.Minute, "time between polls, which find mail that the server has not reported")
	s.BoolVar(&f.unseen, "unseen", false, "begin with the unread mail, unless --state has a position")
	s.BoolVar(&f.onlyArrived, "arrived", false, "leave out mail that was moved, copied or written by the user")
	s.StringVar(&f.text, "text", "", "add the text of each mail, up to this `size`, such as 64KiB")
	s.StringVar(&f.exec, "exec", "", "run this shell `command` for each mail until it succeeds, with the JSON on its standard input")
	s.IntVar(&f.count, "count", 0, "end after this `number` of mails")
	s.DurationVar(&f.timeout, "timeout", 0, "end after this time; with exit code 124 if --count is not reached")
	s.StringVar(&f.server.passwordFile, "password-file", "",
		"`file` with the password in its first line, read for each login (default: ask)")
	s.StringVar(&f.server.tokenFile, "token-file", "", "`file` with an OAuth 2.0 token, or with the credentials to get tokens")
	f.server.tls.flags(cmd, "")
	return cmd
}

// check returns the first fault of the flags. given reports whether the command line has a flag.
func (f *watchFlags) check(given func(flag string) bool) error {
	switch {
	case f.server.url == "" || f.user == "":
		return errors.New("give --upstream and --user")
	case f.server.tokenFile != "" && f.server.passwordFile != "":
		return errors.New("give at most one of --password-file and --token-file")
	case f.interval < time.Second:
		return errors.New("--interval must be 1s or more")
	case given("count") && f.count < 1:
		return errors.New("--count must be 1 or more")
	case given("timeout") && f.timeout <= 0:
		return errors.New("--timeout must be more than 0")
	}
	for _, name := range f.mailboxes {
		err := mailbox.CheckName(mailbox.CanonicalName(name))
		if err != nil {
			return fmt.Errorf("--mailbox %q: %w", name, err)
		}
	}
	if given("text") && f.textLimit() == 0 {
		return fmt.Errorf("--text %q: give a size from 1 byte to %s, such as 64KiB", f.text, config.Size(upstream.MaxPeeked))
	}
	return nil
}

// textLimit returns the value of --text in bytes, or 0 if it is missing or invalid.
func (f *watchFlags) textLimit() int {
	size, err := config.ParseSize(f.text)
	if err != nil || size < 0 || size > upstream.MaxPeeked {
		return 0
	}
	return int(size)
}

// The causes with which a watch ends, other than signals and failures.
var (
	errWatchTimeout = errors.New("--timeout has passed")
	errReaderGone   = errors.New("the reader of the output has gone")
)

// A watchRunner runs "imapd watch", which needs neither a configuration nor a server.
type watchRunner struct {
	flags          *watchFlags
	stdout, stderr io.Writer
	password       func() (string, error) // reads its file, or asks
	warn           func(warning string)   // of problems with the token file
}

func (w watchRunner) run(ctx context.Context) error {
	dialer, err := w.flags.server.tls.dialer("--upstream", w.flags.server.url)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	begun := time.Now()
	login, err := w.loginInTime()
	if errors.Is(err, errWatchTimeout) {
		return w.flags.outcome(watchEnd{err: err})
	}
	if err != nil {
		return err
	}
	if w.flags.asksForPassword() {
		begun = time.Now()
	}

	// A second signal does not end the process at once, because timeout(1) sends each signal twice. The watch
	// first ends the command of --exec, which takes two seconds at most.
	signalled, stop := signal.NotifyContext(ctx, commandSignals()...)
	defer stop()
	ctx, stopWatchingReader := untilReaderLeaves(signalled, unguarded(w.stdout))
	defer stopWatchingReader()
	if w.flags.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, begun.Add(w.flags.timeout), errWatchTimeout)
		defer cancel()
	}

	out := &watchOutput{flags: w.flags, stdout: w.stdout, stderr: w.stderr}
	started := false
	single := mailwatch.Single{
		Dialer:    dialer,
		User:      w.flags.user,
		Login:     login,
		Mailboxes: w.flags.mailboxes,
		Interval:  w.flags.interval,
		State:     w.flags.state,
		Unseen:    w.flags.unseen,
		TextLimit: w.flags.textLimit(),
		Consume:   out.consume,
		Say:       func(text string) { out.say(ctx, text) },
		Started: func(mailboxes []string) {
			started = true
			out.say(ctx, watchingLine(mailboxes))
		},
	}
	out.gone = single.Gone
	if w.flags.server.tokens != nil {
		single.Renew = func() bool { return w.flags.server.tokens.Forget(w.flags.user) }
	}
	err = single.Run(ctx)
	return w.flags.outcome(watchEnd{err: err, failure: out.failure, mails: out.mails, started: started, signalled: signalled.Err() != nil})
}

// A watchEnd describes how a watch has ended.
type watchEnd struct {
	err       error // of mailwatch.Single.Run; nil if --count is reached
	failure   error // of --exec, for a mail that is still waiting
	mails     int   // number of reported mails
	started   bool  // the first poll has succeeded
	signalled bool
}

// outcome returns the error of the command. A signal and --timeout are normal ends of a watch,
// unless --count asks for more mails, the time was too short to begin, or --exec keeps failing.
func (f *watchFlags) outcome(end watchEnd) error {
	err := end.err
	incomplete := f.count > 0 && end.mails < f.count
	timedOut := errors.Is(err, errWatchTimeout)
	switch {
	case err == nil, errors.Is(err, errReaderGone):
		return nil
	case timedOut && incomplete:
		return &exitError{exitTimeout, fmt.Errorf("%d of %s within %s", end.mails, display.Count(f.count, "mail"), f.timeout)}
	case timedOut && end.failure != nil:
		return fmt.Errorf("a mail is still waiting after %s: %s", f.timeout, display.Printable(end.failure.Error()))
	case timedOut && !end.started:
		return fmt.Errorf("the watch has not begun within %s", f.timeout)
	case end.signalled && incomplete:
		return fmt.Errorf("interrupted after %d of %s", end.mails, display.Count(f.count, "mail"))
	case timedOut, end.signalled:
		return nil
	}
	if f.server.tokens != nil && errors.Is(err, upstream.ErrCredentials) {
		return f.server.tokens.ExplainRefusal(f.user)
	}
	return errors.New(display.Printable(err.Error()) + importAdvice(err))
}

// watchingLine returns the line that tells scripts and people that the watch has begun.
func watchingLine(mailboxes []string) string {
	const maxNamed = 20
	more := len(mailboxes) - maxNamed
	switch {
	case len(mailboxes) == 0:
		return "watching for mailboxes to be created"
	case more > 0:
		return fmt.Sprintf("watching %s and %d more", strings.Join(mailboxes[:maxNamed], ", "), more)
	}
	return "watching " + strings.Join(mailboxes, ", ")
}

// A loginFunc returns the credentials for one login; see mailwatch.Single.Login.
type loginFunc func(context.Context, imap.CapSet) (imapclient.Auth, error)

// asksForPassword reports whether a person types the password, which --timeout does not count.
func (f *watchFlags) asksForPassword() bool {
	return f.server.tokenFile == "" && f.server.passwordFile == ""
}

// loginInTime is login, but ends at --timeout. A read from a FIFO without a writer cannot be
// interrupted, so its goroutine then ends with the process.
func (w watchRunner) loginInTime() (loginFunc, error) {
	if w.flags.timeout == 0 || w.flags.asksForPassword() {
		return w.login()
	}
	var login loginFunc
	var err error
	read := make(chan struct{})
	go func() {
		defer close(read)
		login, err = w.login()
	}()
	select {
	case <-read:
		return login, err
	case <-time.After(w.flags.timeout):
		return nil, errWatchTimeout
	}
}

// login returns the source of the credentials. With --token-file, it sets flags.server.tokens.
func (w watchRunner) login() (loginFunc, error) {
	if w.flags.server.tokenFile == "" {
		return w.passwordLogin()
	}
	tokens, err := tokenfile.Open(w.flags.server.tokenFile)
	if err != nil {
		return nil, err
	}
	if w.flags.state != "" {
		tokens.SaveIn(filepath.Dir(w.flags.state))
	}
	tokens.OnWarning(w.warn)
	w.flags.server.tokens = tokens
	return tokens.Login(w.flags.user), nil
}

func (a *app) warnOfTokenFile(warning string) { fmt.Fprintln(a.stderr, warning) }

// passwordLogin reads the password, or asks for it. A regular file is read again for each
// login, so that the password can change during a watch.
func (w watchRunner) passwordLogin() (loginFunc, error) {
	password, err := w.password()
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(w.flags.server.passwordFile)
	rereadable := err == nil && info.Mode().IsRegular() // not a pipe, as from <(pass show mail)
	login := func(context.Context, imap.CapSet) (imapclient.Auth, error) {
		if rereadable {
			// A file that is empty or missing is being replaced, so the last password stays.
			changed, err := w.password()
			if err == nil {
				password = changed
			}
		}
		return imapclient.Password(w.flags.user, password), nil
	}
	return login, nil
}
