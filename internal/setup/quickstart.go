package setup

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
)

// quickstartConfig is the first configuration of a quick start.
//
//go:embed templates/quickstart.toml
var quickstartConfig []byte

// quickstartUser is the name of the first user. The user may also log in as "alice", because
// quickstart.toml has localhost as the default domain.
const quickstartUser = "alice@localhost"

// A Quickstart is a trial server for this machine, with all its files in one directory.
type Quickstart struct {
	Program  string // the path of imapd, for the introduction
	Data     string
	Upstream QuickstartUpstream // zero: the server keeps the mail itself
	OAuth    *QuickstartOAuth   // nil: users log in to the backend with their passwords
	// LoadConfig loads ConfigFile.
	LoadConfig func() (*config.Config, error)
	// Confirm returns an error unless the user agrees. Nil: nobody can be asked.
	Confirm func(question string) error
}

// ConfigFile returns the path of the configuration.
func (q *Quickstart) ConfigFile() string { return filepath.Join(q.Data, "config.toml") }

// Prepare creates the missing files in the data directory. It connects to a backend, so that a
// wrong address is noticed at once.
func (q *Quickstart) Prepare(ctx context.Context) (*Introduction, error) {
	wanted, err := q.Upstream.settings()
	if err != nil {
		return nil, err
	}
	intro := &Introduction{User: quickstartUser, Program: q.Program, Config: q.ConfigFile(), Upstream: wanted.Address}
	intro.ModeAdvice = modeAdvice(&wanted)
	switch {
	case q.OAuth != nil:
		intro.OAuth = true
		intro.User, err = q.prepareOAuth(ctx, wanted)
	case q.Upstream.Address != "":
		err = q.prepareProxy(ctx, wanted)
	default:
		err = q.createData(quickstartConfig, func() error { return nil })
	}
	return intro, err
}

// createData creates the configuration and the certificate in the data directory if they are missing,
// and calls try. If that fails, a new configuration is removed again, so that the next start may
// have other flags.
func (q *Quickstart) createData(configuration []byte, try func() error) error {
	err := os.MkdirAll(q.Data, 0o700)
	if err != nil {
		return err
	}
	err = writeNew(q.ConfigFile(), onFreePorts(configuration))
	created := err == nil
	if !created && !errors.Is(err, fs.ErrExist) {
		return err
	}
	err = certificates.SelfSigned(filepath.Join(q.Data, "tls.crt"), filepath.Join(q.Data, "tls.key"))
	if err == nil {
		err = try()
	}
	if err != nil && created {
		return errors.Join(err, os.Remove(q.ConfigFile()))
	}
	return err
}

var listenAddress = lazy.Regexp(`(?m)^(\[\[listen\]\]\naddress = "127\.0\.0\.1:)(\d+)"`)

// onFreePorts replaces each port of a listener in a new configuration that another program uses by
// the next free one.
func onFreePorts(configuration []byte) []byte {
	const tries = 100
	taken := map[int]bool{} // by the listeners above
	return listenAddress().ReplaceAllFunc(configuration, func(lines []byte) []byte {
		m := listenAddress().FindSubmatch(lines)
		first, _ := strconv.Atoi(string(m[2])) // the pattern admits only digits
		for port := first; port < first+tries; port++ {
			if !taken[port] && portIsFree(port) {
				taken[port] = true
				return fmt.Appendf(nil, "%s%d\"", m[1], port)
			}
		}
		return lines
	})
}

func portIsFree(port int) bool {
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return false
	}
	_ = l.Close()
	return true
}
