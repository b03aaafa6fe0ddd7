package filters

import (
	"errors"
	"fmt"

	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/sieve"
)

// A Site has the rules that run around the script of each user.
type Site struct{ Before, After SiteRules }

// SiteRules are the script of sieve.before or sieve.after. The zero value has no rules.
type SiteRules struct {
	script *sieve.Script
	// Err is the reason why the file has no usable rules. Deliveries then log it, and only store mail.
	Err error
}

func (r SiteRules) exist() bool { return r.script != nil || r.Err != nil }

// Warning returns a fault that lets the rules run all the same, or "".
func (r SiteRules) Warning() string {
	if r.script == nil {
		return ""
	}
	return encodingFault(r.script)
}

// ReadSiteRules reads a file, if its name is not empty. canSend means that sieve.smtp is set.
func ReadSiteRules(file string, canSend bool) SiteRules {
	if file == "" {
		return SiteRules{}
	}
	const maxFile = 2*sieve.MaxScriptSize + 2 // in UTF-16
	text, err := textfile.ReadAtMost(file, maxFile)
	if err != nil {
		return SiteRules{Err: err}
	}
	script, err := compileSiteRules(text, canSend)
	if err != nil {
		return SiteRules{Err: fmt.Errorf("%s: %w", file, err)}
	}
	return SiteRules{script: script}
}

func compileSiteRules(text string, canSend bool) (*sieve.Script, error) {
	script, err := sieve.Compile(text)
	if err != nil {
		return nil, err
	}
	description := script.Describe()
	if description.Sends() && !canSend {
		return nil, errors.New("the rules send mail, which needs sieve.smtp")
	}
	if len(description.Includes) > 0 {
		return nil, fmt.Errorf("the site's rules cannot include %q: copy its text into this file", description.Includes[0].Name)
	}
	return script, nil
}
