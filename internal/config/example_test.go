package config

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestExample checks config.toml.example as it stands, and in each combination that it describes.
func TestExample(t *testing.T) {
	file, err := os.ReadFile("../../config.toml.example")
	if err != nil {
		t.Fatal(err)
	}
	parts := strings.Split(string(file), "\n# ---- ")
	if len(parts) != 4 {
		t.Fatalf("%d parts", len(parts))
	}
	common := parts[0]
	proxy := "\n# " + parts[1]
	embedded, postgres, _ := strings.Cut("\n# "+parts[2], "# PostgreSQL")
	postgres = "\n# " + postgres
	cluster := "\n# " + parts[3]

	for _, test := range []struct {
		name      string
		doc       []byte
		kind      string
		isCluster bool
	}{
		{"as it stands", file, StoreNone, false},
		{"cluster of proxies", uncomment([]byte(common + proxy + cluster)), StoreNone, true},
		{"embedded", uncomment([]byte(common + embedded)), StoreSQLite, false},
		{"cluster on PostgreSQL", uncomment([]byte(common + postgres + cluster)), StorePostgres, true},
	} {
		c, err := Parse("config.toml.example", test.doc)
		if err != nil {
			t.Errorf("%s: %v", test.name, err)
			continue
		}
		if c.Store.Kind != test.kind || c.Cluster.Enabled != test.isCluster {
			t.Errorf("%s: store %q, cluster %v", test.name, c.Store.Kind, c.Cluster.Enabled)
		}
	}
}

// uncomment activates the keys and tables that are commented out.
func uncomment(doc []byte) []byte {
	return regexp.MustCompile(`(?m)^#([a-z[])`).ReplaceAll(doc, []byte("$1"))
}
