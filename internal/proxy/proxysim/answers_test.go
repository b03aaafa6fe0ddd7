package proxysim

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAnswerPrecedesNews(t *testing.T) {
	for command, want := range map[string][]string{
		"UID FETCH 2 RFC822":            {"* 2 FETCH"},
		"UID FETCH 2 (UID FLAGS)":       {"* 2 FETCH"},
		"UID FETCH 25 RFC822.SIZE":      {"* 25 EXISTS", "* 25 FETCH"},
		"UID FETCH * RFC822.SIZE":       {"* 25 EXISTS", "* 25 FETCH"},
		"UID FETCH 24:4294967295 FLAGS": {"* 25 EXISTS", "* 24 FETCH", "* 25 FETCH"},
	} {
		atDistance(t, command, func(t *testing.T, r *pipelineRun) {
			r.admin.run("UID STORE 7 +FLAGS (NewKeyword)")
			r.admin.run(r.newMessage("Work", smallSize))
			elapse(5 * time.Second)
			got, _ := r.sender.responses(command)
			got = slices.DeleteFunc(got, func(text string) bool { return strings.HasSuffix(text, " RECENT") })
			if len(got) < len(want) || !slices.EqualFunc(got[:len(want)], want, strings.HasPrefix) {
				t.Errorf("got %q, want %q first", got, want)
			}
			if !slices.Contains(got, "* 25 EXISTS") || !slices.ContainsFunc(got, hasPrefix("* 7 FETCH")) {
				t.Errorf("got %q, want the news too", got)
			}
		})
	}
}

func TestFetchMeetsForeignExpunge(t *testing.T) {
	atDistance(t, "FETCH", func(t *testing.T, r *pipelineRun) {
		r.admin.run("UID MOVE 3 Lists")
		elapse(5 * time.Second)
		for want, list := range map[string][]string{
			"OK": {"UID", "FLAGS", "FULL", "RFC822.HEADER", "BODY.PEEK[HEADER.FIELDS (SUBJECT)]", "BODY.PEEK[1.MIME]"},
			"NO": {"RFC822", "RFC822.TEXT", "BODY.PEEK[]<0.10>", "BODY.PEEK[1]", "(BODY.PEEK[HEADER] BODY.PEEK[TEXT])"},
		} {
			for _, items := range list {
				got, status := r.sender.responses("FETCH 2:4 " + items)
				if !strings.HasPrefix(status, "OK [EXPUNGEISSUED]") || !slices.ContainsFunc(got, hasPrefix("* 4 FETCH")) {
					t.Errorf("%s: got %q and %s, want the other messages and OK", items, got, status)
				}
				_, status = r.sender.responses("FETCH 3 " + items)
				if !strings.HasPrefix(status, want+" [EXPUNGEISSUED]") {
					t.Errorf("%s of only the expunged message: got %s, want %s", items, status, want)
				}
			}
		}
	})
}

func TestFlagsNeverStepBack(t *testing.T) {
	atDistance(t, "UID FETCH", func(t *testing.T, r *pipelineRun) {
		r.sender.run("SELECT Lists")
		r.admin.run("SELECT Lists")
		r.admin.run(`STORE 1 FLAGS (\Answered)`)
		elapse(5 * time.Second)
		r.backend.locked(func() {
			r.backend.beforeCommand["UID FETCH"] = func() { r.admin.run(`STORE 1 +FLAGS (\Draft)`) }
		})
		got, _ := r.sender.responses("UID FETCH 1:* FLAGS")
		wasDraft := false
		for _, text := range got {
			if !strings.HasPrefix(text, "* 1 FETCH") {
				continue
			}
			isDraft := strings.Contains(text, "Draft")
			if wasDraft && !isDraft {
				t.Errorf("got %q", got)
			}
			wasDraft = isDraft
		}
	})
}

func TestLargeSilentStore(t *testing.T) {
	if testing.Short() {
		t.Skip("thousands of messages are slow under the race detector")
	}
	atDistance(t, "UID STORE", func(t *testing.T, r *pipelineRun) {
		r.admin.run("SELECT Lists")
		for range 12 {
			r.admin.run("COPY 2:* Lists")
		}
		r.sender.run("ENABLE CONDSTORE")
		r.sender.run("SELECT Lists")
		r.admin.run(`UID STORE 7 +FLAGS (\Draft)`)
		elapse(5 * time.Second)
		got, _ := r.sender.responses(`UID STORE 1:* +FLAGS.SILENT (\Flagged)`)
		later, _ := r.sender.responses("NOOP")
		got = append(got, later...)
		if !r.lacks("QRESYNC") && countAnswers(got, "MODSEQ") < len(r.uidsOf("Lists")) {
			t.Error("mod-sequences are missing")
		}
		got = slices.DeleteFunc(got, func(text string) bool { return !strings.Contains(text, "FLAGS") })
		if len(got) != 1 || !strings.HasPrefix(got[0], "* 7 FETCH") {
			t.Errorf("got %d responses, want only the other client's change", len(got))
		}
	})
}

// Neighbouring messages have different flags, so that a Change needs a range for each. Another client
// changes one that is not part of the command.
func TestLargeStoreOfMixedFlags(t *testing.T) {
	if testing.Short() {
		t.Skip("thousands of messages are slow under the race detector")
	}
	atDistance(t, "UID STORE", func(t *testing.T, r *pipelineRun) {
		r.admin.run("SELECT Lists")
		r.admin.run(`STORE 2 +FLAGS (\Answered)`)
		for range 12 {
			r.admin.run("COPY 2:* Lists")
		}
		r.sender.run("SELECT Lists")
		r.backend.locked(func() {
			r.backend.beforeCommand["UID STORE"] = func() { r.admin.run(`STORE 1 +FLAGS (\Draft)`) }
		})
		got, _ := r.sender.responses(`STORE 2:* +FLAGS (\Flagged)`)
		elapse(5 * time.Second)
		later, _ := r.sender.responses("NOOP")
		count := countAnswers(append(got, later...), "FETCH")
		if want := len(r.uidsOf("Lists")); count != want {
			t.Errorf("got %d responses, want one for each of %d messages", count, want)
		}
	})
}

// The backend reports another client's change together with the effect of the command.
func TestSilentStoreBesideForeignChange(t *testing.T) {
	atDistance(t, "UID STORE", func(t *testing.T, r *pipelineRun) {
		r.sender.run("SELECT Lists")
		r.sender.run("FETCH 1:* FLAGS")
		r.admin.run("SELECT Lists")
		r.backend.locked(func() {
			r.backend.beforeCommand["UID STORE"] = func() { r.admin.run(`STORE 2 +FLAGS (\Draft)`) }
		})
		got, _ := r.sender.responses(`UID STORE 1:* +FLAGS.SILENT (\Answered)`)
		elapse(5 * time.Second)
		later, _ := r.sender.responses("NOOP")
		got = slices.DeleteFunc(append(got, later...), func(text string) bool { return !strings.Contains(text, "FLAGS") })
		if len(got) != 1 || !strings.HasPrefix(got[0], "* 2 FETCH") {
			t.Errorf("got %q, want only the other client's change", got)
		}
	})
}
