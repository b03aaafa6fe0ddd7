package lmtp

import (
	"context"
	"slices"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/mailbox"
)

func TestDeliveryResults(t *testing.T) {
	s := &session{srv: New(Options{Store: newFakeStore()}), ctx: context.Background()}
	for _, test := range []struct {
		err  error
		want clientstage.Outcome
	}{
		{nil, clientstage.OK},
		{failed("append", mailbox.Unavailable), clientstage.Failed},
		{&smtp.SMTPError{Code: 451, EnhancedCode: smtp.EnhancedCode{4, 2, 0}}, clientstage.Failed},
		{failed("append", mailbox.OverQuota), clientstage.Refused},
		{failed("recipient", mailbox.NonExistent), clientstage.Refused},
	} {
		if got := s.deliveryResult(test.err).Outcome; got != test.want {
			t.Errorf("%v is %v, want %v", test.err, got, test.want)
		}
	}
}

// TestRefusedRecipientsAreRecorded: all details of an address are one recipient.
func TestRefusedRecipientsAreRecorded(t *testing.T) {
	s := newTestServer(t, nil)
	c := s.client(t)
	send(t, c, "", "text", "x+1@example.net", "x+2@example.net", "x+3@example.net", "x+4@example.net", "x+5@example.net")
	if got := s.frontend.Stages().Symptoms(); got != nil {
		t.Errorf("%+v", got)
	}
	send(t, c, "", "text", "x2@example.net", "x3@example.net", "x4@example.net", "x5@example.net")
	isDelivery := func(s clientstage.Symptom) bool {
		return s.Stage == clientstage.Delivery && s.Extent == clientstage.Most
	}
	if got := s.frontend.Stages().Symptoms(); !slices.ContainsFunc(got, isDelivery) {
		t.Errorf("%+v", got)
	}
}
