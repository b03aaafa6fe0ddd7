package proxy

import (
	"fmt"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// TestGuessersMarkNoServer: the same failures count if they are those of other clients.
func TestGuessersMarkNoServer(t *testing.T) {
	server := scriptedIMAP(t, refusing("LOGIN", "NO [UNAVAILABLE] Temporary authentication failure."))
	p := startPool(t, "", server)
	p.o.Stages = new(clientstage.Recorder)
	p.o.Stages.Record(clientstage.Attempt{Stage: clientstage.Login, Address: client, User: "root"}, 0, clientstage.Result{Outcome: clientstage.Refused})
	for i := range 5 {
		p.logIn(client, fmt.Sprint("user", i), "guess")
	}
	if got, errs := p.states(server), p.Health().Server("mail", server).Symptoms().Errors; got != "" || errs.Err != nil {
		t.Errorf("after a guesser, the server is %q: %v", got, errs)
	}
	for i := range 5 {
		p.logIn(client.Next(), fmt.Sprint("user", i), "secret")
	}
	if got := p.states(server); got != "imap failing" {
		t.Errorf("after users, the server is %q", got)
	}
}

// TestSubmissionFailsOnlyForKnownCredentials: the wrong passwords may have come through another node.
func TestSubmissionFailsOnlyForKnownCredentials(t *testing.T) {
	p := New(Options{Stages: new(clientstage.Recorder)})
	l := Login{Remote: client, Protocol: auth.ProtocolSMTP, User: "ada", Password: "secret"}
	if !p.mayProvokeFailure(l) {
		t.Error("a stranger's failure counts")
	}
	p.o.Stages.Record(l.attempt(), 0, clientstage.Result{User: "ada"})
	if p.mayProvokeFailure(l) {
		t.Error("a user's failure does not count")
	}
}
