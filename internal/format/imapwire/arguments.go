package imapwire

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
)

// Arguments and search texts can take a hundred times their size in memory. Only sets of messages need
// to be long, and each is one argument. So long commands have further bounds under the default Limits.
const (
	longLine            = 64 << 10 // octets
	maxArgumentsOfLines = 10_000   // in a command with a longer line

	longCommand  = 256 << 10 // octets
	maxArguments = 1_000     // in a longer command
	maxText      = 16 << 10  // octets of all texts in a longer command

	maxLists = 10 // sets of several ranges in a longer command, or in one with a longer line
)

var errArguments = &SyntaxError{Msg: "too many arguments or texts, or UPDATE, in such a long command", Code: imap.ResponseCodeTooBig}

// checkArguments returns an error if the command so far is long, and exceeds the further bounds.
func (d *Decoder) checkArguments() error {
	limits := &d.Limits
	if limits.ExplicitCommand || limits.Command != defaults.IMAPMaxCommand {
		return nil
	}
	needsMuchMemory := d.isKept || d.lists > maxLists
	if d.used > longCommand && (needsMuchMemory || d.arguments > maxArguments || d.textOctets > maxText) {
		return errArguments
	}
	if limits.ExplicitLine || limits.Line != defaults.IMAPMaxLine {
		return nil
	}
	if d.longestLine > longLine && (needsMuchMemory || d.arguments > maxArgumentsOfLines || d.stringOctets > longLine) {
		return errArguments
	}
	return nil
}

// countArgument counts one argument. If the command has no room for it, it fails and returns false.
func (d *Decoder) countArgument() bool {
	d.arguments++
	return d.hasRoom()
}

// countText is countArgument for the octets of a search text or a header field name.
func (d *Decoder) countText(text string) bool {
	d.textOctets += len(text)
	return d.hasRoom()
}

// countString is countArgument for the octets of a string in a line. Strings are passed on to a backend
// unsplit, and Dovecot closes the connection if they exceed its own limit.
func (d *Decoder) countString(octets int) bool {
	d.stringOctets += octets
	return d.hasRoom()
}

// countList is countArgument for a set of several ranges.
func (d *Decoder) countList() bool {
	d.lists++
	return d.hasRoom()
}

// countUpdate is countArgument for the return option UPDATE. A session keeps the keys of several such
// searches, so they must not be long.
func (d *Decoder) countUpdate() bool {
	d.isKept = true
	return d.hasRoom()
}

func (d *Decoder) hasRoom() bool {
	err := d.checkArguments()
	if err != nil {
		d.fail(err)
	}
	return err == nil
}
