package node

import "github.com/starling-mail/starling/internal/status"

// probeProblems reports the backends that accept any password, or may do so unnoticed.
func (n *storeStage) probeProblems() (list []status.ReportedProblem) {
	for backend, report := range n.proxy.ProbeReports() {
		if len(report.Unchecked) > 0 {
			list = append(list, status.ReportedProblem{
				Kind:    status.PasswordsUnchecked,
				Subject: backend,
				Text:    "The backend " + backend + " accepts any password for names that the lookup has not verified.",
				Users:   report.Unchecked,
			})
		}
		if report.Skipped {
			list = append(list, status.ReportedProblem{
				Kind:    status.PasswordProbesSkipped,
				Subject: backend,
				Text:    "Some logins at the backend " + backend + " pass untested, because more password probes could get the node banned.",
			})
		}
	}
	for _, backend := range n.proxy.UncheckedMasters() {
		list = append(list, status.ReportedProblem{
			Kind:    status.MasterUnchecked,
			Subject: backend,
			Text:    "The backend " + backend + " may admit its master user for locked and removed users.",
		})
	}
	return list
}
