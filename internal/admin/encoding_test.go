package admin

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestForJSON(t *testing.T) {
	in := func(year, offset int) time.Time {
		return time.Date(year, 1, 1, 10, 0, 0, 0, time.FixedZone("", offset))
	}
	for want, date := range map[string]time.Time{
		"2024-01-01T10:00:00+23:59": in(2024, 24*3600-60),
		"2023-12-31T10:00:00Z":      in(2024, 24*3600),
		"2024-01-02T10:00:00Z":      in(2024, -24*3600),
		"1900-01-01T09:40:28Z":      in(1900, 19*60+32),
		"0000-01-01T00:00:00Z":      in(0, 24*3600),
		"9999-12-31T23:59:59Z":      in(30828, 0),
	} {
		got, err := json.Marshal(forJSON(date))
		if err != nil || string(got) != `"`+want+`"` {
			t.Errorf("%v: got %s, %v, want %s", date, got, err, want)
		}
	}
}

// farDates has a result that JSON cannot express.
type farDates struct{}

func (farDates) do(context.Context, *Service) (time.Time, error) {
	return time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC), nil
}

func (o farDates) each(ctx context.Context, s *Service, report func(time.Time)) error {
	date, err := o.do(ctx, s)
	report(date)
	return err
}

func TestResultThatCannotBeEncoded(t *testing.T) {
	for _, h := range []handler{lists[farDates]("GET /", ""), reports[farDates]("GET /", ""), answers[farDates]("GET /", "")} {
		w := httptest.NewRecorder()
		h.serve(new(Service), &h, w, httptest.NewRequest("GET", "/", nil))
		if got := w.Body.String(); strings.Contains(got, `"done"`) || !strings.Contains(got, "year") {
			t.Errorf("got %q, want the error", got)
		}
	}
}
