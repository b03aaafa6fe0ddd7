package node

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
)

func TestConnectionRoom(t *testing.T) {
	for _, tt := range []struct {
		limit    uint64
		reserved int
		want     int
	}{
		{524288, 1000, 523288}, {1024, 1000, 512}, {1024, 100, 924}, {1<<64 - 1, 1000, 1<<30 - 1000}, {0, 10, 0},
	} {
		if got := roomOf(tt.limit, tt.reserved); got != tt.want {
			t.Errorf("%d files, %d reserved: room for %d, want %d", tt.limit, tt.reserved, got, tt.want)
		}
	}
	if connectionRoom(10) <= 0 {
		t.Error("the limit on open files is unknown")
	}
}

func TestWarningOfRoom(t *testing.T) {
	for _, tt := range []struct {
		room int
		mode string
		want string // empty: no warning
	}{
		{0, config.ModeRelay, ""},
		{100, config.ModeTrack, ""},
		{99, config.ModeTrack, "beyond 99 connections"},
		{200, config.ModeRelay, ""},
		{199, config.ModeRelay, "beyond 99 connections"},
	} {
		c := &config.Config{Upstreams: []config.Upstream{{Mode: config.ModeTrack}, {Mode: tt.mode}}}
		c.IMAP.MaxConnections = 100
		var log bytes.Buffer
		warnOfRoom(zerolog.New(&log), tt.room, c)
		if got := log.String(); !strings.Contains(got, tt.want) || strings.Contains(got, "LimitNOFILE") != (tt.want != "") {
			t.Errorf("%d files in mode %s: got %q, want %q", tt.room, tt.mode, got, tt.want)
		}
	}
}
