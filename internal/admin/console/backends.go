package console

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/status"
)

// A backendRow is a server with all its services. Outside of pools, nodes report each port by itself.
type backendRow struct {
	status.Backend                  // the IMAP port, if the server has one
	otherPorts     []status.Backend // on the same host
}

// backendRows returns a row for each server. The list has the worst ports first, and a row takes the
// place of its first port.
func backendRows(ports []status.Backend) []backendRow {
	var rows []backendRow
	for _, port := range ports {
		server := serverOfPort(port, ports)
		i := slices.IndexFunc(rows, func(row backendRow) bool { return row.Name == server.Name })
		if i < 0 {
			i = len(rows)
			rows = append(rows, backendRow{Backend: server})
		}
		if port.Name != server.Name {
			rows[i].otherPorts = append(rows[i].otherPorts, port)
		}
	}
	return rows
}

// serverOfPort returns the IMAP port on the host of a port. It returns the port itself if the host has
// none, or several.
func serverOfPort(port status.Backend, ports []status.Backend) status.Backend {
	if len(port.Services) == 0 || servesIMAP(port) {
		return port
	}
	var candidates []status.Backend
	for _, other := range ports {
		if servesIMAP(other) && withoutPort(other.Name) == withoutPort(port.Name) {
			candidates = append(candidates, other)
		}
	}
	if len(candidates) != 1 {
		return port
	}
	return candidates[0]
}

func servesIMAP(port status.Backend) bool { return slices.Contains(port.Services, "imap") }

// withoutPort turns UPSTREAM/HOST:PORT into UPSTREAM/HOST.
func withoutPort(name string) string {
	name, _, _ = strings.CutLast(name, ":")
	return name
}

// ServiceNames returns a text such as "imap, lmtp", or "" if the services are unknown.
func (row backendRow) ServiceNames() string {
	services := slices.Clone(row.Services)
	for _, port := range row.otherPorts {
		services = append(services, port.Services...)
	}
	slices.Sort(services)
	return strings.Join(services, ", ")
}

// OtherFaults returns a text such as "lmtp unreachable" for each further port with a problem.
func (row backendRow) OtherFaults() []string {
	var faults []string
	for _, port := range row.otherPorts {
		if port.Faulty() {
			faults = append(faults, strings.Join(port.Services, ", ")+" "+port.State)
		}
	}
	return faults
}
