package proxy

import (
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// This file keeps the logins of guessers from counting against servers.
//
// Dovecot delays the logins from an address with wrong passwords, until Postfix gives up waiting and
// answers 454. The wrong passwords may have come through another node.

func (l Login) attempt() clientstage.Attempt {
	return clientstage.Attempt{Stage: clientstage.Login, Address: l.Remote, User: l.User, Password: l.Password}
}

// mayProvokeFailure reports whether a temporary failure of a login would say nothing about the server.
func (p *Proxy) mayProvokeFailure(l Login) bool {
	switch {
	case p.o.Stages == nil, !l.Remote.IsValid():
		return false
	case l.Protocol == auth.ProtocolSMTP:
		return !p.o.Stages.IsKnown(l.attempt())
	}
	return p.o.Stages.IsGuess(l.attempt())
}

// isPenalty reports whether err is a submission server's temporary refusal of a guesser.
func (p *Proxy) isPenalty(l Login, err error) bool {
	if p.o.Stages == nil || l.Protocol != auth.ProtocolSMTP || !passthrough.IsServerFailure(err) {
		return false
	}
	return p.o.Stages.IsGuess(l.attempt())
}
