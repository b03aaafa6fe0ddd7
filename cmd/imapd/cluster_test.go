package main

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

// TestShowMembers: the columns are aligned, wherever this node is in the list.
func TestShowMembers(t *testing.T) {
	var out bytes.Buffer
	err := showMembers(&out, admin.Cluster{Joined: true, Members: []admin.Member{
		{Name: "n1", Stream: "n1:7947", Sending: true, Receiving: true, Sent: 1000000, Received: 7},
		{Name: "n2", Stream: "n2:7947", Self: true},
		{Name: "n3", Stream: "n3:7947", Sending: true, Received: 8},
	}})
	lines := strings.Split(out.String(), "\n")
	if err != nil || len(lines) != 6 {
		t.Fatalf("%v\n%s", err, out.String())
	}
	for _, column := range []string{"STREAMS", "ROUND TRIP", "SENT", "QUEUED", "DROPPED", "RECEIVED", "LOSSES"} {
		at := strings.Index(lines[0], column)
		for _, line := range lines[1:4] {
			if len(line) <= at || line[at] == ' ' || line[at-1] != ' ' {
				t.Errorf("column %s is not aligned:\n%s", column, out.String())
				break
			}
		}
	}
}

const statusText = `node n1, version v1, instance 00000000000000aa: serving
3 event gaps, 1 stream refused, 0 name conflicts, 0 events too large to send, 2 events queued for listeners here
4 events recovered in 7 checks (last check 0s ago); 0 full resyncs
gossip: 9 broadcasts received, 1 of them ahead of the streams; 0 dropped, 5 waiting to be sent; packets and connections refused: 6

TO  STATE     STREAM  OPENED  CODEC    ROUND TRIP  SENT  LAST  QUEUED  DROPPED  WITHHELD
n2  draining  open    2       msgpack  0s          100   99    6       7        8
n3  serving   closed  0       -        0s          0     -     0       0        0

FROM  STATE     STREAM  RECEIVED  LAST  LOSSES  REPEATED  NEW KINDS  NEW FIELDS  UNDECODABLE
n2    draining  open    50        49    3       1         0          2           0
n3    serving   closed  0         -     0       0         0          0           0
`

func TestShowStatus(t *testing.T) {
	var out bytes.Buffer
	err := showStatus(&out, admin.Cluster{
		Joined: true, Losses: 3, Refused: 1, BusQueued: 2, Repairs: 7, Repaired: 4, Gossip: admin.Broadcasts{Received: 9, First: 1, Queued: 5, Refused: 6},
		Members: []admin.Member{
			{Name: "n1", Stream: "n1:7947", Self: true, Version: "v1", Instance: "00000000000000aa"},
			{Name: "n2", Stream: "n2:7947", Draining: true, Sending: true, Connects: 2, Codec: "msgpack", Sent: 100, NextSent: 100, Queued: 6, Dropped: 7, Withheld: 8,
				Receiving: true, Received: 50, NextReceived: 50, Losses: 3, Repeated: 1, Trailing: 2},
			{Name: "n3", Stream: "n3:7947"},
		},
	})
	if err != nil || out.String() != statusText {
		t.Errorf("%v\n%s", err, out.String())
	}
}

// TestGossipAloneLooksHealthy: streams that the settings of either node rule out are not shown as broken.
func TestGossipAloneLooksHealthy(t *testing.T) {
	for _, streams := range [][2]string{{"", ""}, {"", "n2:7947"}, {"n1:7947", ""}} {
		c := admin.Cluster{Joined: true, Mode: "broadcast", Lanes: []string{"broadcast"}, Codec: "json"}
		c.Members = []admin.Member{{Name: "n1", Self: true, Stream: streams[0]}, {Name: "n2", Stream: streams[1]}}
		var out bytes.Buffer
		if err := errors.Join(showStatus(&out, c), showMembers(&out, c)); err != nil {
			t.Fatal(err)
		}
		for text, want := range map[string]bool{
			"mode: broadcast; lanes: broadcast; codec: json": true,
			"n2: serving, by gossip alone":                   true,
			"closed":                                         false,
			"none":                                           false,
		} {
			if strings.Contains(out.String(), text) != want {
				t.Errorf("streams %q: want %q: %v, got\n%s", streams, text, want, &out)
			}
		}
	}
}
