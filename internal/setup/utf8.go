package setup

import (
	"os"
	"strings"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/config"
)

// Thunderbird identifies a folder by the spelling that the server sends, which UTF8=ACCEPT changes. So a new
// proxy in front of Dovecot hides the extension, and an existing one keeps its choice. Only a login shows whether
// a backend has it, and the setup knows no user.

const (
	hideUTF8Setting = `hide_capabilities = ["UTF8=ACCEPT"]`
	hideUTF8Comment = `# With this line, Thunderbird sees the same folder names as at a backend without UTF8=ACCEPT. Do not
# add or delete it once clients have connected. All nodes need the same value.
`
)

// A utf8Choice says how a new configuration treats UTF8=ACCEPT.
type utf8Choice struct {
	Hidden    bool
	Suggested bool // the setting is a comment, because the other nodes may not have it
}

// Setting returns the line that hides the extension.
func (utf8Choice) Setting() string { return hideUTF8Setting }

// Lines returns the text for the table [imap], or "".
func (c utf8Choice) Lines() string {
	switch {
	case c.Hidden:
		return hideUTF8Comment + hideUTF8Setting
	case c.Suggested:
		return hideUTF8Comment + "#" + hideUTF8Setting
	}
	return ""
}

// chooseUTF8 must follow checkServer.
func (p *proxySetup) chooseUTF8(old previousConfig) utf8Choice {
	relays := p.Upstream.Mode == config.ModeRelay
	switch {
	case old.invalid && strings.Contains(old.text, "[[upstream]]"):
		p.warnf("if the old configuration has the line %s, copy it, so that Thunderbird keeps its folders", hideUTF8Setting)
		return utf8Choice{}
	case old.isProxy() && old.hidesUTF8():
		return utf8Choice{Hidden: true}
	case relays:
		if old.tracks() && p.IsDovecot {
			p.warnf("with --mode relay, clients get UTF8=ACCEPT only if the backend has it; without it, " +
				"Thunderbird takes folders with accents or & for new ones (docs/guides/client-setup.md)")
		}
		return utf8Choice{}
	case old.tracks():
		return utf8Choice{Suggested: strings.Contains(old.text, "#"+hideUTF8Setting)}
	case !p.IsDovecot:
		return utf8Choice{}
	case len(p.Join) > 0:
		return utf8Choice{Suggested: true}
	}
	return utf8Choice{Hidden: true}
}

// hideUTF8 adds the setting to a new configuration from quickstartUpstreamConfig, which ends with [imap].
func (q *Quickstart) hideUTF8() error {
	text, err := os.ReadFile(q.ConfigFile())
	if err != nil {
		return err
	}
	text = append(text, utf8Choice{Hidden: true}.Lines()+"\n"...)
	return atomicfile.Write(q.ConfigFile(), text, 0o600)
}
