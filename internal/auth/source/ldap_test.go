package source

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// startLDAP starts slapd with the user alice, who has the password "secret".
func startLDAP(t *testing.T) (*slapd.Server, *tls.Config) {
	t.Helper()
	testhost.NeedReal(t)
	s, err := slapd.New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := s.AddUser("alice", "alice@example.org", "secret"); err != nil {
		t.Fatal(err)
	}
	pem, err := os.ReadFile(s.CertFile)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return s, &tls.Config{RootCAs: roots}
}

func newLDAP(t *testing.T, o LDAPOptions) *LDAP {
	t.Helper()
	d, err := NewLDAP(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// wantAnswer checks the answer of a Backend. If want is nil, the name must be the given one.
func wantAnswer(t *testing.T, question, name string, err error, wantName string, want error) {
	t.Helper()
	if !errors.Is(err, want) || err == nil && name != wantName {
		t.Errorf("%s: %q, %v; want %q, %v", question, name, err, wantName, want)
	}
}

// TestLDAPSearch finds users by a search, with and without a password, and over each kind of
// connection.
func TestLDAPSearch(t *testing.T) {
	s, config := startLDAP(t)
	if err := s.AddUser("twin1", "twin@example.org", "secret"); err != nil {
		t.Fatal(err)
	}
	if err := s.AddUser("twin2", "twin@example.org", "secret"); err != nil {
		t.Fatal(err)
	}
	if err := s.Add("uid=locked,"+slapd.People, map[string][]string{"objectClass": {"inetOrgPerson"}, "uid": {"locked"}, "cn": {"x"}, "sn": {"x"},
		"mail": {"locked@example.org"}}); err != nil {
		t.Fatal(err)
	}
	filter := "(|(mail={user})(uid={user}))"
	for name, o := range map[string]LDAPOptions{
		"plain":    {URLs: []string{"ldap://" + s.Addr}},
		"starttls": {URLs: []string{"ldap://" + s.Addr}, StartTLS: true, BindDN: slapd.Admin, BindPassword: slapd.AdminPassword},
		"ldaps":    {URLs: []string{"ldaps://" + s.AddrTLS}, BindDN: slapd.Admin, BindPassword: slapd.AdminPassword},
	} {
		o.TLS, o.Base, o.Filter, o.NameAttribute = config, slapd.Suffix, filter, "mail"
		d := newLDAP(t, o)
		for range 2 { // the second time over the same connection
			for _, c := range []struct {
				user, password string
				want           error
			}{
				{"alice@example.org", "secret", nil},
				{"alice", "secret", nil}, // by uid; the attribute gives the name
				{"alice@example.org", "wrong", auth.ErrCredentials},
				{"locked@example.org", "secret", auth.ErrCredentials},
				{"bob@example.org", "secret", ErrUnknown},
				{"*", "secret", ErrUnknown},
				{"alice)(uid=*", "secret", ErrUnknown},
			} {
				got, err := d.Verify(t.Context(), Login{User: c.user, Password: c.password})
				wantAnswer(t, name+": "+c.user, got, err, "alice@example.org", c.want)
			}
			got, err := d.Lookup(t.Context(), "alice")
			wantAnswer(t, name, got, err, "alice@example.org", nil)
			_, err = d.Lookup(t.Context(), "bob")
			wantAnswer(t, name, "", err, "", ErrUnknown)
		}
		if _, err := d.Lookup(t.Context(), "twin@example.org"); !errors.Is(err, errEntry) || !strings.Contains(err.Error(), "several entries") {
			t.Errorf("%s: the filter matches two entries: got %v, want an error that says so", name, err)
		}
		if len(d.idle) != 1 {
			t.Errorf("%s: %d connections were kept, want 1", name, len(d.idle))
		}
	}
}

// TestSeveralAddresses: a person whose entry has several addresses has one account, under the address
// that has an account already.
func TestSeveralAddresses(t *testing.T) {
	server, config := startLDAP(t)
	for _, c := range []struct {
		accounts, want string
	}{
		{"", "a.smith@example.org"},
		{"alice@example.org", "alice@example.org"},
		{"a.smith@example.org", "a.smith@example.org"},
		{"alice@example.org a.smith@example.org", ""}, // each login name has its own account, as before
	} {
		dn := "uid=alice," + slapd.People
		if err := errors.Join(server.Remove(dn), server.Add(dn, map[string][]string{"objectClass": {"inetOrgPerson"}, "uid": {"alice"}, "cn": {"x"}, "sn": {"x"},
			"mail": {"A.Smith@example.org", "alice@example.org"}, "userPassword": {"secret"}})); err != nil {
			t.Fatal(err)
		}
		backend := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + server.Addr}, TLS: config, Base: slapd.Suffix, Filter: "(mail={user})", NameAttribute: "mail"})
		var log bytes.Buffer
		s, _, _, store := newTestSet(t, &log)
		s.o.Sources = []*Source{NewSource(SourceOptions{Name: "ldap", Backend: backend, Timeout: time.Minute, Connections: 2,
			Serves: func(string) bool { return true }})}
		for name := range strings.FieldsSeq(c.accounts) {
			store.users[name] = mailbox.User{Name: name}
		}
		for _, login := range []string{"alice@example.org", "a.smith@example.org"} {
			u, err := s.Verify(t.Context(), netip.Addr{}, login, "secret")
			if want := cmp.Or(c.want, login); err != nil || u.Name != want {
				t.Errorf("accounts %q: %s has the account %q, %v; want %s", c.accounts, login, u.Name, err, want)
			}
		}
	}
}

// TestLDAPTemplate binds with a DN made from the login name.
func TestLDAPTemplate(t *testing.T) {
	s, config := startLDAP(t)
	if err := s.AddUser("a,b+c", "odd@example.org", "secret"); err != nil {
		t.Fatal(err)
	}
	d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + s.Addr}, TLS: config, UserDN: "uid={local}," + slapd.People})
	for _, c := range []struct {
		user, password string
		want           error
	}{
		{"alice@example.org", "secret", nil},
		{"alice@example.org", "wrong", ErrRefused},
		{"bob@example.org", "secret", ErrRefused},
		{"a,b+c@example.org", "secret", nil},
		{"alice," + slapd.People + "@example.org", "secret", ErrRefused},
	} {
		got, err := d.Verify(t.Context(), Login{User: c.user, Password: c.password})
		wantAnswer(t, c.user, got, err, "", c.want)
	}
	_, err := d.Lookup(t.Context(), "alice@example.org")
	wantAnswer(t, "lookup", "", err, "", ErrNoLookup)
}

// TestLDAPPolicy: if the password is right, but expired or locked, the user learns this.
func TestLDAPPolicy(t *testing.T) {
	s, config := startLDAP(t)
	policy := "cn=policy," + slapd.Suffix
	err := errors.Join(
		s.Add(policy, map[string][]string{"objectClass": {"person", "pwdPolicy"}, "cn": {"policy"}, "sn": {"x"}, "pwdAttribute": {"userPassword"},
			"pwdLockout": {"TRUE"}, "pwdMustChange": {"TRUE"}}),
		s.AddUser("reset", "reset@example.org", "secret"),
		s.AddUser("locked", "locked@example.org", "secret"),
		s.Set("uid=reset,"+slapd.People, "pwdPolicySubentry", policy),
		s.Set("uid=reset,"+slapd.People, "pwdReset", "TRUE"),
		s.Set("uid=locked,"+slapd.People, "pwdPolicySubentry", policy),
		s.Set("uid=locked,"+slapd.People, "pwdAccountLockedTime", "000001010000Z"),
	)
	if err != nil {
		t.Fatal(err)
	}
	d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + s.Addr}, TLS: config, Base: slapd.Suffix, Filter: "(mail={user})"})
	for user, want := range map[string]error{"reset": auth.ErrExpired, "locked": auth.ErrDisabled, "alice": nil} {
		_, err := d.Verify(t.Context(), Login{User: user + "@example.org", Password: "secret"})
		wantAnswer(t, user, "", err, "", want)
		if len(d.idle) != 1 {
			t.Errorf("%s: %d connections are kept after the answer, want 1", user, len(d.idle))
		}
	}
	_, err = d.Verify(t.Context(), Login{User: "reset@example.org", Password: "wrong"})
	wantAnswer(t, "reset, with a wrong password", "", err, "", auth.ErrCredentials)
}

// TestActiveDirectory reads the reason in refusals of Active Directory.
func TestActiveDirectory(t *testing.T) {
	for data, want := range map[string]error{"52e": auth.ErrCredentials, "775": auth.ErrDisabled, "532": auth.ErrExpired, "773": auth.ErrExpired, "533": auth.ErrDisabled} {
		text := "80090308: LdapErr: DSID-0C09042A, comment: AcceptSecurityContext error, data " + data + ", v3839"
		err := (&LDAP{}).bindError(nil, ldap.NewError(ldap.LDAPResultInvalidCredentials, errors.New(text)))
		wantAnswer(t, data, "", err, "", want)
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%v lacks the text of the server", err)
		}
	}
}

// TestLDAPVerdicts: after a verdict, no other server gets the password.
func TestLDAPVerdicts(t *testing.T) {
	for _, d := range []*LDAP{{}, {o: LDAPOptions{UserDN: "cn={user}"}}} {
		for data, isVerdict := range map[string]bool{"52e": true, "525": true, "775": true, "532": true, "51f": false} {
			text := "comment: AcceptSecurityContext error, data " + data + ", v3839"
			err := d.bindError(nil, ldap.NewError(ldap.LDAPResultInvalidCredentials, errors.New(text)))
			if isBroken(err) == isVerdict {
				t.Errorf("%v: want a verdict: %t", err, isVerdict)
			}
		}
	}
	if isBroken(ErrUnknown) {
		t.Error("an unknown user is no verdict")
	}
}

// TestLDAPFaults: a fault of the server or of the configuration is never a wrong password.
func TestLDAPFaults(t *testing.T) {
	s, config := startLDAP(t)
	good := LDAPOptions{URLs: []string{"ldap://" + s.Addr}, TLS: config, Base: slapd.Suffix, Filter: "(mail={user})"}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never answers
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	closed, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change func(*LDAPOptions)
		want   string // part of the error; empty: the login succeeds
	}{
		"closed port":           {func(o *LDAPOptions) { o.URLs = []string{"ldap://" + closed} }, "refused"},
		"silent server":         {func(o *LDAPOptions) { o.URLs = []string{"ldap://" + silent.Addr().String()} }, ""},
		"unknown certificate":   {func(o *LDAPOptions) { o.URLs, o.TLS = []string{"ldaps://" + s.AddrTLS}, &tls.Config{} }, "certificate"},
		"wrong search password": {func(o *LDAPOptions) { o.BindDN, o.BindPassword = slapd.Admin, "wrong" }, "for searches"},
		"missing base":          {func(o *LDAPOptions) { o.Base = "dc=nowhere" }, "dc=nowhere"},
		"missing attribute":     {func(o *LDAPOptions) { o.NameAttribute = "mobile" }, "no value of mobile"},
	} {
		o := good
		c.change(&o)
		limit := 2 * time.Minute
		if name == "silent server" {
			limit = 100 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err := newLDAP(t, o).Verify(ctx, Login{User: "alice@example.org", Password: "secret"})
		cancel()
		if err == nil || errors.Is(err, auth.ErrCredentials) || errors.Is(err, ErrRefused) || errors.Is(err, ErrUnknown) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}

	// The next server answers for one that is down. After a restart of the server, the kept
	// connection is useless.
	good.URLs = []string{"ldap://" + closed, "ldap://" + s.Addr}
	d := newLDAP(t, good)
	for range 2 {
		if err := errors.Join(s.Close(), s.Start(t.Context())); err != nil {
			t.Fatal(err)
		}
		name, err := d.Verify(t.Context(), Login{User: "alice@example.org", Password: "secret"})
		wantAnswer(t, "second server", name, err, "", nil)
	}
}

// A reply is an answer of an LDAP server to message 1, 2 or 3 with this result code.
func reply(message, operation, code byte) []byte {
	return []byte{0x30, 0x0c, 0x02, 0x01, message, operation, 0x07, 0x0a, 0x01, code, 0x04, 0x00, 0x04, 0x00}
}

// TestBusyLDAP: if a server gives no verdict on the user, or does not answer at all, the
// next server decides.
func TestBusyLDAP(t *testing.T) {
	s, config := startLDAP(t)
	const bind, search = 0x61, 0x65 // responses (RFC 4511 §4.2.2, §4.5.2)
	for name, answers := range map[string][][]byte{
		"busy":                    {reply(1, bind, ldap.LDAPResultBusy)},
		"unavailable":             {reply(1, bind, ldap.LDAPResultUnavailable)},
		"busy during the search":  {reply(1, bind, ldap.LDAPResultSuccess), reply(2, search, ldap.LDAPResultBusy)},
		"empty replica":           {reply(1, bind, ldap.LDAPResultSuccess), reply(2, search, ldap.LDAPResultNoSuchObject)},
		"referral":                {reply(1, bind, ldap.LDAPResultSuccess), reply(2, search, ldap.LDAPResultReferral)},
		"without the search user": {reply(1, bind, ldap.LDAPResultInvalidCredentials)},
		"silent after connecting": nil,
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan struct{})
		go func() {
			defer close(served)
			c, err := ln.Accept()
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			for _, answer := range answers {
				c.Read(make([]byte, 1024))
				c.Write(answer)
			}
			io.Copy(io.Discard, c)
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if name == "silent after connecting" {
			ctx, cancel = context.WithTimeout(t.Context(), 6*time.Second)
		}
		d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + ln.Addr().String(), "ldap://" + s.Addr}, TLS: config,
			BindDN: slapd.Admin, BindPassword: slapd.AdminPassword, Base: slapd.Suffix, Filter: "(mail={user})"})
		_, err = d.Verify(ctx, Login{User: "alice@example.org", Password: "secret"})
		wantAnswer(t, name, "", err, "", nil)
		cancel()
		ln.Close()
		<-served
	}
}

// TestSilentLDAPConnections: after a timeout on a kept connection, no login waits for the others.
func TestSilentLDAPConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://127.0.0.1"}, Filter: "(mail={user})"})
		for range 3 {
			client, server := net.Pipe()
			go io.Copy(io.Discard, server)
			s := &socket{Conn: client}
			c := &ldapConn{Conn: ldap.NewConn(s, false), socket: s, boundForSearch: true, used: time.Now()}
			c.Start()
			d.idle = append(d.idle, c)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := d.Lookup(ctx, "alice"); !isBroken(err) {
			t.Errorf("got %v, want a broken connection", err)
		}
		if len(d.idle) != 0 {
			t.Errorf("%d connections are kept, want 0", len(d.idle))
		}
	})
}

// TestBadLDAPTemplates: a filter or DN that cannot work is refused at the start.
func TestBadLDAPTemplates(t *testing.T) {
	for _, o := range []LDAPOptions{
		{Filter: "(mail=alice)"}, {Filter: "(mail={user}"}, {Filter: "(a={password}{user})"}, {Filter: "(mail={user})", Base: "people"},
		{UserDN: "uid=alice"}, {UserDN: "{user}"},
	} {
		if _, err := NewLDAP(o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}

// FuzzLDAPAnswer: no answer of a server causes a panic, and none lets a user in by accident.
func FuzzLDAPAnswer(f *testing.F) {
	f.Add([]byte("\x30\x0c\x02\x01\x01\x61\x07\x0a\x01\x31\x04\x00\x04\x00"))                     // wrong password
	f.Add([]byte("\x30\x0c\x02\x01\x01\x61\x07\x0a\x01\x31\x04\x00"))                             // unfinished
	f.Add([]byte("\x30\x05\x02\x01\x01\x64\x00"))                                                 // an empty entry
	f.Add([]byte("\x30\x03\x02\x01\x01"))                                                         // no operation
	f.Add([]byte("\x30\x84\x7f\xff\xff\xff\x02\x01\x01"))                                         // very long
	f.Add([]byte("\x30\x0c\x02\x01\x01\x65\x07\x0a\x01\x00\x04\x00\x04\x00\x30\x03\x02\x01\x02")) // no entries
	f.Fuzz(func(t *testing.T, answer []byte) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		served := make(chan struct{})
		go func() {
			defer close(served)
			if c, err := ln.Accept(); err == nil {
				c.Read(make([]byte, 1024))
				c.Write(answer)
				c.Close()
			}
		}()
		d, err := NewLDAP(LDAPOptions{URLs: []string{"ldap://" + ln.Addr().String()}, TLS: &tls.Config{}, Filter: "(mail={user})"})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		const bindResponse = 0x61 // RFC 4511 §4.2.2
		if _, err := d.Verify(ctx, Login{User: "alice", Password: "secret"}); err == nil && !bytes.Contains(answer, []byte{bindResponse}) {
			t.Error("the login succeeded without a bind")
		}
		ln.Close()
		<-served
		d.Close()
	})
}
