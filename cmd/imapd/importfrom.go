package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// An importFrom has the flags of an import from another IMAP server.
type importFrom struct {
	cmd          *cobra.Command
	url          string
	tls          importTLS
	userList     string
	there        string
	passwordFile string
	tokenFile    string
	tokens       *tokenfile.File // nil without --token-file
	master       upstream.Master
	addUsers     bool
	jobs         int
	patience     time.Duration
	exclude      []string
	o            imapimport.Options
}

// importFromHelp is part of the help of import.
const importFromHelp = `With --from the source is another IMAP server. This imports all mailboxes, with flags, keywords and
dates, of one user or of all users in --user-list. Run it again to import the changes since: this
is quick, never duplicates a message, and keeps changes made here. See docs/guides/import.md#import-mail-from-another-imap-server.

Microsoft 365 and Google accept OAuth 2.0 tokens. --token-file takes a file with a token, which is
read again for each login, or with the credentials to get tokens. That guide has examples.`

const importFromExample = `  imapd import alice@example.org --from imaps://old.example.org --user-there alice
  imapd import --from imaps://old.example.org --user-list users.csv --parallel 8`

// flags adds the flags and help of --from to the command import.
func (f *importFrom) flags(cmd *cobra.Command) {
	f.cmd = cmd
	cmd.Long += "\n\n" + importFromHelp
	cmd.Example += "\n" + importFromExample
	s := cmd.Flags()
	s.StringVar(&f.url, "from", "", "import from the IMAP server at this `URL`: imaps://host, or imap://host for STARTTLS")
	s.StringVar(&f.userList, "user-list", "",
		"with --from: `file` with the users: CSV, .xlsx or JSON with headings, "+
			"or lines with the user here, the user on the old server, and the password there")
	s.StringVar(&f.there, "user-there", "", "with --from: the user's `name` on the old server, if it differs")
	s.StringVar(&f.passwordFile, "password-file", "",
		"with --from: `file` with the password for the old server in its first line (default: ask)")
	s.StringVar(&f.tokenFile, "token-file", "",
		"with --from: `file` with an OAuth 2.0 token, or with the credentials to get tokens, in place of passwords")
	s.StringVar(&f.master.User, "master-user", "",
		"with --from: `name` of a user who may log in as any other on the old server; "+
			"the password to give is then the master user's")
	s.StringVar(&f.master.Separator, "master-separator", "",
		`with --master-user: log in as "user*master", with this text for "*" (default: use an authorization identity)`)
	s.BoolVar(&f.addUsers, "add-users", false,
		"with --user-list: add users missing here, with the password in the list, if the old server accepts it")
	s.IntVar(&f.jobs, "parallel", 4, "with --user-list: number of users to import at the same time")
	s.DurationVar(&f.patience, "patience", 30*time.Minute,
		"with --from: time to keep trying while the server is down or overloaded")
	s.StringArrayVar(&f.exclude, "exclude", nil,
		"with --from: leave out mailboxes on the old server that match this `pattern`, "+
			"such as \"Trash*\", and those below them (repeatable)")
	s.BoolVar(&f.o.Expunge, "expunge", false,
		"with --from: delete imported messages that were deleted on the old server since")
	s.BoolVar(&f.o.Overwrite, "overwrite-flags", false,
		"with --from: set all flags as on the old server, even if they were changed here")
	s.BoolVar(&f.o.Quick, "quick", false,
		"with --from: on servers without CONDSTORE, check only mailboxes whose message counts have changed")
	s.BoolVar(&f.o.DryRun, "dry-run", false, "with --from: only report the messages to import")
	f.tls.flags(cmd, "with --from: ")
}

// args checks the arguments and the combination of flags.
func (f *importFrom) args(cmd *cobra.Command, args []string) error {
	for _, name := range []string{"into", "mboxo"} {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s cannot be used with --from", name)
		}
	}
	for _, p := range f.exclude {
		if _, err := path.Match(p, ""); err != nil {
			return fmt.Errorf("--exclude %q: %w", p, err)
		}
		if strings.ContainsAny(p, "\r\n") { // it would exclude nothing
			return fmt.Errorf("--exclude %q has a line break", p)
		}
	}
	one := f.userList == ""
	switch {
	case one && len(args) != 1:
		return errors.New("--from needs one user name or --user-list")
	case !one && len(args) > 0:
		return errors.New("give either a user name or --user-list")
	case !one && f.there != "":
		return errors.New("--user-there is for a single user: write the names on the old server into the second column of the list")
	case !one && f.passwordFile != "" && f.master.User == "":
		return errors.New("--password-file has one password, of a single user or of --master-user: " +
			"write the passwords of several users into the last column of the list")
	case f.tokenFile != "" && (f.passwordFile != "" || f.master.User != ""):
		return errors.New("--token-file replaces --password-file and --master-user")
	case f.jobs < 1 || f.jobs > 100:
		return errors.New("--parallel must be 1 to 100")
	case f.patience < 0:
		return errors.New("--patience must not be negative")
	}
	return nil
}

// excluded reports whether --exclude matches the name of a mailbox.
func (f *importFrom) excluded(name string) bool {
	return slices.ContainsFunc(f.exclude, func(p string) bool {
		matches, _ := path.Match(strings.ToLower(p), strings.ToLower(name))
		return matches || strings.EqualFold(p, name)
	})
}

func (a *app) importFrom(args []string, f *importFrom) error {
	c, err := a.config()
	if err != nil {
		return err
	}
	dialer, err := f.tls.dialer("--from", f.url)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	run := &importRun{
		importFrom:  f,
		newProgress: a.newImportProgress,
		folder:      filepath.Join(c.Server.DataDir, journals),
		server:      &imapimport.Server{Dialer: dialer, Patience: f.patience, Pause: time.Second},
	}
	run.identity.folder = filepath.Join(c.Server.DataDir, migrationplan.Folder)
	run.o.Exclude = f.excluded
	run.again, _ = f.cmd.Flags().GetBool("again")
	users, err := a.importUsers(f, args)
	if err != nil {
		return err
	}
	if run.control, err = a.control(); err != nil {
		return err
	}
	err = run.importAll(run.control.ctx, users)
	for _, u := range users {
		a.warnOfRecord(u.Here)
	}
	return err
}

// importUsers returns the users to import. It asks for the password if necessary.
func (a *app) importUsers(f *importFrom, args []string) ([]imapimport.User, error) {
	users := []imapimport.User{}
	if f.tokenFile != "" {
		var err error
		if f.tokens, err = tokenfile.Open(f.tokenFile); err != nil {
			return nil, fmt.Errorf("--token-file: %w", err)
		}
		f.tokens.OnWarning(a.warnOfTokenFile)
	}
	if f.userList != "" {
		list, err := a.readTransferList(f.userList, f.shared(), "nothing was imported")
		if err != nil {
			return nil, err
		}
		users = list.users
		if f.master.User == "" {
			return users, nil
		}
	} else {
		users = append(users, imapimport.User{Here: args[0], There: cmp.Or(f.there, args[0])})
	}
	if f.tokens != nil {
		return users, nil
	}
	password, err := a.importPassword(f)
	if f.master.User != "" {
		f.master.Password = password
	} else {
		users[0].Password = password
	}
	return users, err
}

// importPassword reads the password of the single user or of the master user, from a file or the
// terminal.
func (a *app) importPassword(f *importFrom) (string, error) {
	if f.passwordFile != "" {
		password, err := firstLine("--password-file", f.passwordFile)
		if err == nil && password == "" {
			err = errors.New("--password-file: the first line is empty")
		}
		return password, err
	}
	return a.askPassword("Password: ", "--password-file")
}

// shared reports whether the credentials for the old server are not those of single users.
func (f *importFrom) shared() bool { return f.master.User != "" || f.tokenFile != "" }

// account returns the account of a user on the old server.
func (r *importRun) account(u imapimport.User) imapimport.Account {
	a := imapimport.Account{Server: r.server, Options: r.o, Watch: transfer.Watcher{
		Progress: func(_ string, size int64) { r.show.add(size) },
		Warn:     func(text string) { r.show.warnOnce(u.Here, text) },
	}}
	switch {
	case r.tokens != nil:
		a.Login = r.tokens.Login(u.There)
	case r.master.User != "":
		a.Auth = r.master.Auth(u.There)
	default:
		a.Auth = imapclient.Password(u.There, u.Password)
	}
	return a
}

// importTLS has the flags that protect connections to the old server.
type importTLS struct {
	caFile    string
	name      string
	old       bool
	plaintext bool
}

// flags adds the flags, whose descriptions begin with prefix.
func (t *importTLS) flags(cmd *cobra.Command, prefix string) {
	s := cmd.Flags()
	s.StringVar(&t.caFile, "upstream-ca", "",
		prefix+"PEM `file` with the private CA of the server, or its self-signed certificate")
	s.StringVar(&t.name, "upstream-name", "", prefix+"the `name` in the server's certificate, if it differs from the name in the URL")
	s.BoolVar(&t.old, "old-tls", false, prefix+"also accept TLS 1.0 and unsafe ciphers, for very old servers")
	s.BoolVar(&t.plaintext, "upstream-plaintext", false, prefix+"send passwords and mail to imap:// without TLS (always so for this machine)")
}

// dialer returns a Dialer for the server at a URL, which is the value of a flag.
func (t *importTLS) dialer(flag, server string) (*imapclient.Dialer, error) {
	if !strings.Contains(server, "://") {
		server = "imaps://" + server
	}
	u, err := url.Parse(server)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	if u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil {
		return nil, fmt.Errorf("%s %s: the URL must be imaps://host or imaps://host:port, without user or path", flag, u.Redacted())
	}
	d := &imapclient.Dialer{Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
	d.Limits.Memory = 256 << 20            // for the flags of a large mailbox
	d.Timeouts.Response = 5 * time.Minute  // old servers read all messages for the first FETCH
	d.Timeouts.Login = d.Timeouts.Response // old servers also delay logins
	d.Timeouts.Dial = 2 * d.Timeouts.Dial
	port := "993"
	switch u.Scheme {
	case "imaps":
	case "imap":
		port, d.Security = "143", imapclient.StartTLS
		if t.plaintext || loopback(u.Hostname()) {
			d.Security = imapclient.Plain
		}
	default:
		return nil, fmt.Errorf("%s %s: the URL must begin with imaps:// or imap://", flag, server)
	}
	if t.plaintext && d.Security != imapclient.Plain {
		return nil, errors.New("--upstream-plaintext needs a URL with imap://")
	}
	d.Addr = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	roots, err := cafile.Load(t.caFile)
	if err != nil {
		return nil, fmt.Errorf("--upstream-ca: %w", err)
	}
	d.TLS = &tls.Config{RootCAs: roots, ServerName: t.name}
	if t.old {
		d.TLS.MinVersion = tls.VersionTLS10
		for _, s := range append(tls.CipherSuites(), tls.InsecureCipherSuites()...) {
			d.TLS.CipherSuites = append(d.TLS.CipherSuites, s.ID)
		}
	}
	return d, nil
}

// loopback reports whether a host is this machine.
func loopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// importAdvice returns advice for an error, with the flag that may help. It returns "" if there is
// none.
func importAdvice(err error) string {
	if imapclient.NeedsOAuth(err) {
		return "\nGive --token-file instead of a password; \"imapd oauth login USER --token-file FILE\" writes it"
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "\nGive the certificate of the server or of its CA with --upstream-ca"
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return "\nIf this is the right server, give the name in its certificate with --upstream-name"
	}
	if errors.Is(err, imapclient.ErrNoStartTLS) {
		return "\nTry imaps://, or --upstream-plaintext if nobody can listen on the network"
	}
	return ""
}
