package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestWatchRefusesFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--user=":                          "--user is empty",
		"--password-file=a --token-file=b": "at most one",
		"--interval=10ms":                  "--interval must be",
		"--count=0":                        "--count must be",
		"--timeout=-1s":                    "--timeout must be",
		"--exec=":                          "--exec is empty",
		"--mailbox=a//b":                   `--mailbox "a//b"`,
		"--text=0":                         "from 1 byte to 32MiB",
		"--text=none":                      "from 1 byte to 32MiB",
		"--text=33MiB":                     "from 1 byte to 32MiB",
	} {
		var out bytes.Buffer
		code := run(strings.Fields("watch --upstream 127.0.0.1:1 --user ada "+args), nil, &out, &out)
		if code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, %s", args, code, &out)
		}
	}
}

func TestWatchingLine(t *testing.T) {
	for count, want := range map[int]string{0: "to be created", 2: "watching a, a", 25: "a, a and 5 more"} {
		if got := watchingLine(strings.Fields(strings.Repeat("a ", count))); !strings.HasSuffix(got, want) {
			t.Errorf("%d mailboxes: %s", count, got)
		}
	}
}
