package upstreamcheck

import (
	"net/textproto"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

func TestAdviceOnRecipientDomain(t *testing.T) {
	const user, unknown, empty = "ada@example.org", "starling-check-no-such-user@example.org", `""@example.org`
	for name, c := range map[string]struct {
		server  string
		accepts []string
		advised bool
	}{
		"virtual users":                       {"Dovecot", []string{user}, false},
		"virtual users on Debian 13":          {"Dovecot", nil, true},
		"a system user of the same name":      {"Dovecot", []string{user, "ada@starling-check.invalid"}, true},
		"allow_all_users":                     {"Dovecot", []string{user, unknown, empty}, false},
		"allow_all_users on Debian 13":        {"Dovecot", []string{user, unknown}, true},
		"another server that checks the form": {"Cyrus IMAPD", []string{user, unknown}, false},
	} {
		offer := func(recipient string) error {
			if slices.Contains(c.accepts, recipient) {
				return nil
			}
			return &textproto.Error{Code: 550}
		}
		advice := adviceOf(func(k *check) {
			k.upstream = new(config.Upstream)
			k.serverName = c.server
			k.opts.Login.Name = user
			k.checkRecipientDomain(t.Context(), "node.example.org", offer(user), offer)
		})
		if strings.Contains(advice, "20-lmtp.conf") != c.advised || !c.advised && advice != "" {
			t.Errorf("%s: got the advice %q", name, advice)
		}
	}
}

func TestAdviceOnXCLIENT(t *testing.T) {
	for _, c := range []struct {
		service          passthrough.Service
		login            string
		lockout, senders bool
	}{
		{passthrough.Submission, config.LoginPass, true, true},
		{passthrough.Submission, config.LoginOAuth, false, true},
		{passthrough.POP3, config.LoginPass, true, false},
		{passthrough.POP3, config.LoginOAuth, false, false},
	} {
		advice := adviceOf(func(k *check) {
			k.upstream = &config.Upstream{Login: c.login}
			k.adviseXCLIENT(c.service, "backend:587")
		})
		if strings.Contains(advice, "lock everybody out") != c.lockout || strings.Contains(advice, "any sender address") != c.senders {
			t.Errorf("%+v: got the advice %q", c, advice)
		}
	}
}
