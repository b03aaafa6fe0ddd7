package health

import (
	"maps"
	"time"
)

// This file shares hanging deliveries between nodes. An MTA offers deferred mail to the next node at once, so
// nodes that count alone would together occupy all of its connections.

const (
	// peerDeliveryLife is how long a delivery of another node counts after its last report. Nodes report each second.
	peerDeliveryLife = 4 * time.Second
	// maxPeerDeliveries limits those that are sent and remembered for one server.
	maxPeerDeliveries = 256
)

// A DeliveryReport describes a delivery without an answer. It travels as JSON.
type DeliveryReport struct {
	ID      uint32        `json:"id"`
	Account string        `json:"account"`
	Age     time.Duration `json:"age"`
}

type peerDelivery struct {
	request
	reported time.Time
}

func (d peerDelivery) isExpired() bool { return time.Since(d.reported) >= peerDeliveryLife }

// deliveryReports returns this node's unanswered deliveries, if any node's are hanging. monitor.mu is held.
func (s *Server) deliveryReports() (list []DeliveryReport) {
	hanging, _ := s.unansweredDeliveries(hangingAfter)
	if len(hanging) == 0 {
		return nil
	}
	for r := range s.requests {
		if s.mayBeHanging(r) && len(list) < maxPeerDeliveries {
			list = append(list, DeliveryReport{ID: r.id, Account: r.account, Age: time.Since(r.began)})
		}
	}
	return list
}

// learnDeliveries takes the deliveryReports of another node. monitor.mu is held.
func (s *Server) learnDeliveries(list []DeliveryReport) {
	if s.peerDeliveries == nil {
		s.peerDeliveries = make(map[uint32]peerDelivery)
	}
	maps.DeleteFunc(s.peerDeliveries, func(_ uint32, d peerDelivery) bool { return d.isExpired() })
	now := time.Now()
	for _, report := range list {
		began := now.Add(-report.Age)
		if began.After(s.lastTrial) { // one trial at a time is enough for all nodes
			s.lastTrial = began
		}
		_, isKnown := s.peerDeliveries[report.ID]
		if isKnown || len(s.peerDeliveries) < maxPeerDeliveries {
			r := request{service: LMTP, account: report.Account, began: began}
			s.peerDeliveries[report.ID] = peerDelivery{request: r, reported: now}
		}
	}
}
