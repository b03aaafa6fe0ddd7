package sieve

import (
	"fmt"
)

// An Origin is the command that has asked for an action. It is zero for the implicit keep.
type Origin struct {
	Source Source
	Script string
	Line   int
}

// A Source is a kind of script. A user's script may have any name, so the name alone would not tell.
type Source uint8

// The sources.
const (
	UserScript Source = iota + 1
	UserSettings
	SiteRules
)

// String returns words such as `script "main", line 3`, or "" for the zero value.
func (o Origin) String() string {
	switch o.Source {
	case UserScript:
		return fmt.Sprintf("script %q, line %d", o.Script, o.Line)
	case UserSettings:
		return "the user's settings"
	case SiteRules:
		return fmt.Sprintf("%s, line %d", o.Script, o.Line)
	}
	return ""
}

// origin returns the Origin of the current command.
func (r *run) origin() Origin {
	o := r.mail.Main
	running := r.includes.running
	if len(running) > 0 {
		o.Script = running[len(running)-1].name
	}
	o.Line = r.line
	return o
}
