package sieve

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
)

// rules returns a script such as editors write. Only its last rule matches the letter.
func rules(count int) string {
	kinds := []string{
		`header :contains "Subject" "order #"`,
		`address :is ["From", "Sender"] "shop#@example.com"`,
		`allof (header :matches "Subject" "*[list-#]*", not exists "X-Spam")`,
		`anyof (address :domain "To" "#.example", header :regex "Subject" "^re: (ticket|case) #")`,
	}
	var b strings.Builder
	b.WriteString(`require ["fileinto", "regex"];`)
	for i := range count - 1 {
		condition := strings.ReplaceAll(kinds[i%len(kinds)], "#", fmt.Sprint(i))
		fmt.Fprintf(&b, "if %s { fileinto \"Folder %d\"; stop; }\n", condition, i)
	}
	b.WriteString(`if header :contains "Subject" "monday" { fileinto "Last"; }`)
	return b.String()
}

func TestCostlyScriptsEnd(t *testing.T) {
	m := newMail("Subject: " + strings.Repeat("a", 60_000) + "\n\n" + strings.Repeat("a", 1<<20))
	scripts := map[string]string{"9": ""}
	for level := range 9 {
		scripts[fmt.Sprint(level)] = repeat(20, fmt.Sprintf(`include "%d";`, level+1))
	}
	m.Host = fakeHost{scripts: scripts}
	// Questions take most of the budget but no time, which keeps the test short.
	spendMost := repeat(maxSteps/questionSteps*95/100, `if mailboxexists "first #" {}`)
	for name, text := range map[string]string{
		"wildcards": `if header :matches "subject" "*` + repeat(10_000, "a?") + `b*" {}`,
		"regex":     `if body :regex "` + repeat(500, "(a*)") + `b" {}`,
		"groups":    `if header :regex "subject" "` + repeat(300, "(a*)") + `" { reject "${1}"; }`,
		"keys":      `if body :contains [` + repeat(2000, `"b#",`) + `"b"] {}`,
		"questions": repeat(2000, `if mailboxexists "#" {}`),
		"includes":  `include "0";`,
	} {
		got := outcome(t, spendMost+"\n"+text, m)
		if !strings.HasPrefix(got, "line 2:") || !strings.Contains(got, "the script needs too") {
			t.Errorf("%s: %.100s", name, got)
		}
	}
	got := outcome(t, `set "a" "`+strings.Repeat("a", maxValue)+`"; reject "`+repeat(20_000, "${a}")+`";`, m)
	if !strings.Contains(got, "too much memory") {
		t.Errorf("a long string: %.100s", got)
	}
}

// The budget must not end scripts that people write, whatever a sender mails to them.
func TestLargeScriptsAndMailsFitTheBudget(t *testing.T) {
	recipients := "To: " + repeat(2000, "user#@example.com,\n ") + "last@example.com\n"
	body := strings.Repeat("Some ordinary words of a long report.\n", 30_000)
	m := newMail(recipients + letter + body + "the last word")
	text := repeat(100, `if body :contains "offer #" { discard; }`) +
		repeat(20, `if body :regex "win(ner)? of [0-9]+ prizes#" { discard; }`) +
		repeat(2000, `if mailboxexists "Play" { discard; }`) +
		`if body :contains "the last word" { fileinto "Body"; }` + rules(1000)
	got := outcome(t, strings.Replace(text, `require ["fileinto", "regex"];`, "", 1), m)
	if got != "into Body; into Last" {
		t.Error(got)
	}
}

func TestConcurrentRuns(t *testing.T) {
	s := mustCompile(t, requireAll+`if header :regex ["subject", "x-none"] "n([0-9]+)" { addflag "f${1}"; fileinto "${1}"; }`)
	var runs sync.WaitGroup
	for i := range 8 {
		runs.Go(func() {
			want := []Copy{{Mailbox: fmt.Sprint(i), Written: "${1}", Flags: []string{fmt.Sprint("f", i)}, Origin: Origin{Line: 1}}}
			for range 50 {
				got, err := s.Run(newMail(fmt.Sprintf("Subject: n%d\n\n", i)))
				if err != nil || !reflect.DeepEqual(got.Copies, want) {
					t.Errorf("got %+v, %v", got, err)
				}
			}
		})
	}
	runs.Wait()
}

func FuzzScript(f *testing.F) {
	for text := range faultyScripts {
		if len(text) < 200 {
			f.Add(text, letter)
		}
	}
	f.Add(`if address :matches :user ["to", "cc"] "?*" { set :upper "a" "${2}"; redirect :copy "${a}@b.example"; }`, letter)
	f.Add(`foreverypart { extracttext :first 9 "a"; if header :mime :param "charset" "content-type" "${a}" { break; } }`, multipart)
	f.Add(`if anyof (body :content "" :regex "[^a-c]+(x|y)", date :zone "+0100" "date" "julian" "1") { addflag "a"; }`, multipart)
	f.Add("if ihave \"x\" { y; } notify \"mailto:a@b.example?body=${a}\"; vacation text:\n${hex:41}\n.\n;", letter)
	f.Fuzz(func(t *testing.T, text, mail string) {
		var result Result
		s, err := Compile(requireAll + text)
		if err == nil {
			result, err = s.Run(newMail(mail))
		}
		if err != nil {
			fault, isFault := errors.AsType[*Error](err)
			if !isFault || fault.Line < 1 || fault.Line > 1+strings.Count(text, "\n") || strings.ContainsAny(fault.Text, "\r\n") {
				t.Fatalf("the error is %q", err)
			}
			return
		}
		for _, address := range append(result.notified(), Addresses(result.Redirects)...) {
			if strings.ContainsAny(address, "\r\n\x00") || !s.Describe().Sends() {
				t.Fatalf("mail goes to %q", address)
			}
		}
	})
}

func BenchmarkRun(b *testing.B) {
	m := newMail(repeat(30, "X-Trace-#: by a relay on the way, with a long identifier\n") + letter)
	for _, count := range []int{20, 400} {
		b.Run(fmt.Sprint(count, " rules"), func(b *testing.B) {
			s := mustCompile(b, rules(count))
			b.ReportAllocs()
			for b.Loop() {
				result, err := s.Run(m)
				if err != nil || result.Copies[0].Mailbox != "Last" {
					b.Fatal(result, err)
				}
			}
		})
	}
}

func BenchmarkCompile(b *testing.B) {
	for _, count := range []int{20, 400} {
		b.Run(fmt.Sprint(count, " rules"), func(b *testing.B) {
			text := rules(count)
			b.ReportAllocs()
			for b.Loop() {
				mustCompile(b, text)
			}
		})
	}
}
