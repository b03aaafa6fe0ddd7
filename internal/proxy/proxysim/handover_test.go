package proxysim

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestWriteDuringHandover: the publisher's client has left, and the answer to its last resync is on its way. A
// write of another client has its event, even if that client leaves at once too.
func TestWriteDuringHandover(t *testing.T) {
	const publisher, writer = 0, 1
	for backend, hidden := range backendKinds {
		for node := range 2 {
			for _, kind := range []writeKind{appendMail, storeFlag, moveMail} {
				s := new(writeScenario)
				s.scenario = scenario{
					nodes:     2,
					hidden:    strings.Fields("OBJECTID " + hidden),
					roundTrip: time.Millisecond,
					clients:   []profile{{secret: phone}, {secret: laptop, node: node}},
				}
				play := func(t *testing.T) {
					r := newWriteRun(t, s, true)
					for _, client := range []int{publisher, writer} {
						r.write(writeStep{client: client, selects: "Work", kind: subscribe})
						elapse(time.Second)
					}
					r.backend.locked(func() {
						r.backend.untilStall = 1 // DONE comes first
						r.backend.duringStall = func() { elapse(500 * time.Millisecond) }
					})
					r.hangUp(publisher)
					elapse(10 * time.Millisecond)
					r.write(writeStep{client: writer, kind: kind, target: "Work", choice: 1, departure: logsOut})
					elapse(time.Minute)
					r.checkPromises(t)
				}
				t.Run(fmt.Sprint(backend, ", node ", node, ", ", kind), func(t *testing.T) { synctest.Test(t, play) })
			}
		}
	}
}
