package status

import (
	"fmt"
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// incidentProblems returns the problems for failures that have hit several accounts of one server.
func incidentProblems(b *BackendFacts) (list []Problem) {
	for _, kind := range slices.Sorted(maps.Keys(b.Symptoms.Incidents)) {
		incidents := b.Symptoms.Incidents[kind]
		p := describeIncident(b, kind, incidents.Accounts)
		list = append(list, p.because(incidents.Err.Error()).affecting(incidents.Accounts...))
	}
	return list
}

func describeIncident(b *BackendFacts, kind health.Incident, accounts []string) (p Problem) {
	name := b.name()
	service := health.IMAP
	switch kind {
	case health.PasswordRefused:
		// A few users may have been removed, or have changed their passwords.
		class := UsersFailing
		if len(accounts) >= clientstage.MinRefusedUsers {
			class = BackendFailing
		}
		p = newProblem(class, name, "The backend %s refuses passwords that used to work.", name)
		p.Impact = "These users cannot log in."
		p.Remedy = "Unless these passwords were changed, check the backend's user database and its password schemes."
	case health.DownloadBroken:
		p = newProblem(BackendFailing, name, "The backend %s breaks off downloads.", name)
		p.Impact = "These users can list their mail, but not read it."
		p.Remedy = "Check the backend's log. The usual causes are its storage, and a missing key or plugin for encrypted or compressed mail."
	case health.InboxReplaced:
		p = newProblem(BackendFailing, name, "The backend %s has replaced the INBOX of several users.", name)
		p.Impact = "These users may see none of their mail, and new mail may be stored in the wrong place."
		p.Remedy = fmt.Sprintf(`Check that the backend's mail storage is mounted. If you have restored these users, run "imapd upstream up %s".`, name)
	case health.QuotaExceeded:
		service = health.LMTP
		p = newProblem(BackendFailing, name, "The backend %s refuses all mail as over quota or too large.", name)
		p.Impact = "The MTA returns this mail after a 5xx reply, and tries again after a 4xx reply."
		p.Remedy = "Check the backend's quota settings, size limit and free disk space."
	}
	p.protocols = protocolsOf(service)
	return p
}
