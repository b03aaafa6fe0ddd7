package node

import "github.com/starling-mail/starling/internal/status"

// probeHazards reports the backends and login sources that accept any password, or may do so unnoticed.
func (n *storeStage) probeHazards() (list []status.Hazard) {
	for backend, report := range n.proxy.ProbeReports() {
		if len(report.Unchecked) > 0 {
			list = append(list, status.Hazard{
				Kind:    status.PasswordsUnchecked,
				Subject: backend,
				Text:    "The backend " + backend + " accepts any password for names that the lookup has not verified.",
				Remedy:  "Let the backend check passwords, or give these users a password or nologin in the lookup.",
				Users:   report.Unchecked,
			})
		}
		if report.Skipped {
			list = append(list, skippedProbes("backend", backend))
		}
	}
	if n.sources == nil {
		return list
	}
	for source, report := range n.sources.ProbeReports() {
		if len(report.Unchecked) > 0 {
			list = append(list, status.Hazard{
				Kind:    status.PasswordsUnchecked,
				Subject: source,
				Text:    "The login source " + source + " accepts a made-up user and password.",
			})
		}
		if report.Skipped {
			list = append(list, skippedProbes("login source", source))
		}
	}
	return list
}

func skippedProbes(noun, name string) status.Hazard {
	return status.Hazard{
		Kind:    status.PasswordProbesSkipped,
		Subject: name,
		Text:    "Some logins at the " + noun + " " + name + " pass untested, because more password probes could get the node banned.",
	}
}
