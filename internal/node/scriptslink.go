package node

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
)

// ScriptsLink is the link in the data directory by which earlier releases found Dovecot's Sieve scripts.
const ScriptsLink = "sieve-scripts"

// checkScriptsLink keeps a node from delivering mail without the filters that Dovecot has run so far.
func checkScriptsLink(c *config.Config) error {
	link := filepath.Join(c.Server.DataDir, ScriptsLink)
	dir, err := os.Readlink(link)
	if err != nil { // usually there is none
		return nil
	}
	const format = `%s leads to Sieve scripts that Dovecot no longer runs: follow %s, which ends with "imapd sieve import %s". ` +
		"If you no longer use Sieve, delete this link"
	return fmt.Errorf(format, link, config.DovecotUpgrade, display.ShellWord(dir))
}
