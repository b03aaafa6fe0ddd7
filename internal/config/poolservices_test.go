package config

import "testing"

func TestServicesFollowTheUser(t *testing.T) {
	pool := Upstream{Servers: []string{"a.example.org", "[2001:db8::1]:1993", "twice.example.org:1", "twice.example.org:2"}}
	for service, want := range map[string]string{
		"":                                  "",
		":24":                               ":24",
		"A.example.org:24":                  ":24",
		"[2001:db8::1]:24":                  ":24",
		StartTLSPrefix + "a.example.org:24": StartTLSPrefix + ":24",
		"mta.example.org:24":                "mta.example.org:24",
		"twice.example.org:24":              "twice.example.org:24",
		"unix:/run/lmtp":                    "unix:/run/lmtp",
	} {
		if got := pool.withoutPoolHost(service); got != want {
			t.Errorf("%q: got %q, want %q", service, got, want)
		}
	}
	single := Upstream{Address: "a.example.org"}
	if got := single.withoutPoolHost("a.example.org:24"); got != "a.example.org:24" {
		t.Errorf("without a pool: got %q", got)
	}
}
