package node

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/config"
)

// ScriptsLink is the link in the data directory by which earlier releases found Dovecot's Sieve scripts.
const ScriptsLink = "sieve-scripts"

func checkSieve(c *config.Config) error {
	link := filepath.Join(c.Server.DataDir, ScriptsLink)
	if dir, err := os.Readlink(link); err == nil {
		return fmt.Errorf("%s leads to Sieve scripts that Dovecot no longer runs: stop Dovecot, then run \"imapd sieve import %s\" (docs/guides/sieve.md)", link, dir)
	}
	return checkSiteRules(c)
}
