package postgres

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"
)

// TestChangedDefaults: a store opens and keeps its place, whatever an administrator has set for its role.
func TestChangedDefaults(t *testing.T) {
	site := startLoginSite(t)
	url := site.url("blue", "first")
	first, _ := openWithLogin(t, url)
	for _, setting := range []string{
		"default_transaction_isolation = 'repeatable read'",
		"DateStyle = 'German, DMY'",
		"client_encoding = LATIN1",
		"standard_conforming_strings = off",
		"TimeZone = 'Asia/Kathmandu'",
	} {
		site.run("ALTER ROLE blue SET " + setting)
	}
	exec(t, site.URL("mail"), "CREATE SCHEMA AUTHORIZATION blue")

	second := open(t, Options{URL: url, Blobs: first.o.Blobs, Connections: 2, MaintainEvery: time.Hour})
	if second.system != first.system {
		t.Error("the start has created another store")
	}
	wantReconnect(t, first, "after the changes")
	for _, s := range []*Store{first, second} {
		var got string
		const query = `SELECT concat_ws(' ', current_schema(), current_setting('transaction_isolation'), date '2027-01-02')`
		err := s.pool.QueryRow(t.Context(), query).Scan(&got)
		if err != nil || got != "public read committed 2027-01-02" {
			t.Errorf("a connection has %q, %v", got, err)
		}
	}
}

// TestPlaceOfNewStore: a start refuses to create a store where it cannot work, or would hide another.
func TestPlaceOfNewStore(t *testing.T) {
	site := startLoginSite(t)
	url := site.url("blue", "first")
	first, _ := openWithLogin(t, url)
	site.run(`CREATE DATABASE latin OWNER blue ENCODING LATIN1 LOCALE 'C' TEMPLATE template0`)
	exec(t, site.URL("mail"), "CREATE SCHEMA other AUTHORIZATION blue")
	for url, cause := range map[string]string{
		strings.Replace(url, "/mail?", "/latin?", 1): "the encoding LATIN1",
		url + "&search_path=other,public":            "search_path",
	} {
		s, err := Open(t.Context(), Options{URL: url, Blobs: first.o.Blobs, Connections: 2, MaintainEvery: time.Hour})
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %v, want %q in it", err, cause)
		}
	}
}

// TestEachHostKeepsItsCheck: without sslrootcert, the function of verify-ca has the name of its host.
func TestEachHostKeepsItsCheck(t *testing.T) {
	const url = "postgres://blue@db1.example,db2.example/mail?sslmode=verify-ca"
	login, err := parseCredentials(url)
	if err != nil {
		t.Fatal(err)
	}
	var asked string
	for address, config := range tlsConfigsByHost(&login.Config) {
		config.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error {
			asked = address
			return nil
		}
	}
	connection, _ := parseCredentials(url)
	login.applyTo(connection.ConnConfig)
	for address, config := range tlsConfigsByHost(&connection.Config) {
		if err := config.VerifyPeerCertificate(nil, nil); err != nil || asked != address {
			t.Errorf("%s has the check of %q: %v", address, asked, err)
		}
	}
}

// TestNewRoleKeepsTheStore: by default, each role looks first into the schema with its name.
func TestNewRoleKeepsTheStore(t *testing.T) {
	site := startLoginSite(t)
	site.run(`CREATE USER green PASSWORD 'other' IN ROLE blue`)
	exec(t, site.URL("mail"), "CREATE SCHEMA blue AUTHORIZATION blue; CREATE SCHEMA green AUTHORIZATION green")
	first, login := openWithLogin(t, site.url("blue", "first"))
	url := site.url("green", "other")

	s, err := Open(t.Context(), Options{URL: url, Blobs: first.o.Blobs, Connections: 2, MaintainEvery: time.Hour})
	if err == nil {
		s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "search_path=blue") {
		t.Errorf("a start: %v", err)
	}

	openWithLogin(t, url+"&search_path=green")
	outcome := login.Change(t.Context(), url)
	if err := outcome(); err == nil || !strings.Contains(err.Error(), "another store") {
		t.Errorf("a reload: %v", err)
	}
}
