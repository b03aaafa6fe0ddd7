package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/status"
)

// certificatesPage is the content of the page about certificates.
type certificatesPage struct {
	Rows    []certificateRow
	Lacking []string // nodes
}

// A certificateRow is a certificate with the nodes that use it.
type certificateRow struct {
	Certificate
	Left    time.Duration
	Problem string // continues "The certificate"; empty: none
	Nodes   string
}

// certificatesOf returns the certificates of all nodes. Those that end soonest come first.
func certificatesOf(nodes []Node, warning time.Duration) (rows []certificateRow) {
	for _, n := range nodes {
		for _, c := range n.Certificates {
			i := slices.IndexFunc(rows, func(r certificateRow) bool { return r.File == c.File && r.Until.Equal(c.Until) })
			if i >= 0 {
				rows[i].Nodes += ", " + n.Name
				continue
			}
			row := certificateRow{Certificate: c, Left: time.Until(c.Until), Nodes: n.Name}
			row.Problem = c.facts(warning).Fault(time.Now())
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b certificateRow) int { return a.Until.Compare(b.Until) })
	return rows
}

func (v *request) certificates() error {
	nodes, lacking, err := v.askNodes()
	if err != nil {
		return err
	}
	return v.show("certificates", "Certificates", certificatesPage{certificatesOf(nodes, v.o.ExpiryWarning), lacking})
}

// facts converts the certificate. warning applies if the node has told none.
func (c Certificate) facts(warning time.Duration) status.Certificate {
	return status.Certificate{File: c.File, Until: c.Until, Warning: cmp.Or(c.Warning, warning)}
}
