package sorting

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// hundredThousand returns the values of 100,000 messages in threads of up to 20 messages.
func hundredThousand() *Selection {
	random := rand.New(rand.NewPCG(1, 2))
	s := &Selection{}
	var thread []uint64
	for i := range 100_000 {
		if len(thread) == 0 || random.IntN(20) == 0 {
			thread = nil
		}
		id := random.Uint64()
		s[Sent].Numbers = append(s[Sent].Numbers, int64(1_700_000_000+i*100+random.IntN(86400)))
		s[Arrival].Numbers = append(s[Arrival].Numbers, int64(1_700_000_000+i*100))
		s[Subject].Texts = append(s[Subject].Texts, fmt.Sprintf("%X SUBJECT OF A MESSAGE", uint16(i-len(thread))*257))
		s[Ancestors].Links = append(s[Ancestors].Links, Links{ID: id, References: append([]uint64(nil), thread...), Reply: len(thread) > 0})
		thread = append(thread, id)
	}
	return s
}

func BenchmarkOrder(b *testing.B) {
	s := hundredThousand()
	date, subject := Criterion{Values: s[Sent]}, Criterion{Values: s[Subject]}
	for name, by := range map[string][]Criterion{"date": {date}, "subject": {subject}, "subject,date": {subject, date}} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				Order(len(s[Sent].Numbers), by...)
			}
		})
	}
}

func BenchmarkThreads(b *testing.B) {
	s := hundredThousand()
	b.Run("references", func(b *testing.B) {
		for b.Loop() {
			_, _ = References(s, ok)
		}
	})
	b.Run("refs", func(b *testing.B) {
		for b.Loop() {
			_, _ = Refs(s, ok)
		}
	})
	b.Run("orderedsubject", func(b *testing.B) {
		for b.Loop() {
			OrderedSubject(s)
		}
	})
}
