package node

import "github.com/starling-mail/starling/internal/status"

// probeHazards reports the backends that accept any password, or may do so unnoticed.
func (n *storeStage) probeHazards() (list []status.Hazard) {
	for backend, report := range n.proxy.ProbeReports() {
		if len(report.Unchecked) > 0 {
			list = append(list, status.Hazard{
				Kind:    status.PasswordsUnchecked,
				Subject: backend,
				Text:    "The backend " + backend + " accepts any password for names that the lookup has not verified.",
				Users:   report.Unchecked,
			})
		}
		if report.Skipped {
			list = append(list, status.Hazard{
				Kind:    status.PasswordProbesSkipped,
				Subject: backend,
				Text:    "Some logins at the backend " + backend + " pass untested, because more password probes could get the node banned.",
			})
		}
	}
	for _, backend := range n.proxy.UncheckedMasters() {
		list = append(list, status.Hazard{
			Kind:    status.MasterUnchecked,
			Subject: backend,
			Text:    "The backend " + backend + " may admit its master user for locked and removed users.",
		})
	}
	return list
}
