package setup

import (
	"bytes"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/admin/sievescripts"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
)

const (
	// defaultDovecot is Dovecot's configuration, unless "imapd setup" is given another.
	defaultDovecot = "/etc/dovecot/dovecot.conf"
	// DefaultScripts is the directory of the scripts, unless "imapd setup" is given another.
	DefaultScripts = "/var/lib/starling-sieve"
)

// mailHome finds the directory of the scripts in a configuration that "imapd setup" has written.
var mailHome = lazy.Regexp(`(?m)^mail_home = (/[^%]*)/%`)

// Packaged reports whether the service of Starling's packages uses a configuration file.
func Packaged(file string) bool { return file == DefaultConfigFile && Installed() }

// Scripts returns nil if Dovecot does not filter mail for this installation. file is the path of c. The
// server and the commands must get the same answer, although the server may not read Dovecot's configuration.
func Scripts(c *config.Config, file string) *sievescripts.Dir {
	root := scriptsRoot(c, file)
	if root == "" && Packaged(file) && exists(DefaultScripts) {
		root = DefaultScripts
	}
	return scriptsIn(root, c)
}

// scriptsRoot returns the directory of the scripts, or "".
func scriptsRoot(c *config.Config, file string) string {
	root, _ := os.Readlink(filepath.Join(c.Server.DataDir, ScriptsLink)) // usually there is none
	if root != "" || !Packaged(file) {
		return root
	}
	conf, _ := os.ReadFile(defaultDovecot) // set up by an earlier version, or on another node
	if m := mailHome().FindSubmatch(conf); m != nil && bytes.HasPrefix(conf, []byte(DovecotMark)) {
		return string(m[1])
	}
	return ""
}

func scriptsIn(root string, c *config.Config) *sievescripts.Dir {
	names, err := node.Normalizer(c)
	if root == "" || err != nil {
		return nil
	}
	return &sievescripts.Dir{Root: root, Names: names}
}
