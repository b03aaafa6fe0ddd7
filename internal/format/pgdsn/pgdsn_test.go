package pgdsn

import (
	"strings"
	"testing"
)

func TestErrorsHidePasswords(t *testing.T) {
	for _, dsn := range []string{
		"postgres://imapd:hunter%zz@db/mail",
		"postgres://imapd:hunter%zz/2@db/mail",
		"postgres://imapd:hunter/2@db/mail",
		"postgres://imapd:hunter2@db/mail?connect_timeout=soon",
		"postgres://db/mail?password=hunter%zz",
		"host=db password='hunter2",
		"host=db password=my hunter2",
	} {
		_, err := Parse(dsn)
		if err == nil || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%s: got %v", dsn, err)
		}
	}
}

func TestOtherErrorsNameTheirCause(t *testing.T) {
	_, err := Parse("postgres://db/mail?sslmode=verify-full&sslrootcert=/missing/ca.pem")
	if err == nil || !strings.Contains(err.Error(), "unable to read CA file") {
		t.Errorf("got %v", err)
	}
}
