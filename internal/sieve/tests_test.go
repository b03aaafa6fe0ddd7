package sieve

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestHeaderTests(t *testing.T) {
	checkTests(t, newMail(letter), map[string]bool{
		`header :is "SUBJECT" "[DEV] café opens on monday *"`:      true,
		`header :contains "subject" "CAFÉ"`:                        false,
		`header :comparator "i;octet" :contains "subject" "café"`:  false,
		`header :contains ["x-none", "from"] ["nobody", "Zoë"]`:    true,
		`header :is "x-empty" ""`:                                  true,
		`header :contains "x-none" ""`:                             false,
		`header :matches "subject" "[dev]*Café*\\*"`:               true,
		`header :matches "subject" "*Caf?? *"`:                     true,
		`header :matches "subject" "*Monday"`:                      false,
		`header :index 2 :contains "received" "c.example"`:         true,
		`header :index 2 :last :contains "received" "c.example"`:   false,
		`header :index 3 :contains "received" ""`:                  false,
		`header :index 3 :contains ["received", "x-score"] "012"`:  true,
		`header :count "eq" ["received", "x-none", "x-empty"] "3"`: true,
		`header :value "gt" "x-score" "1"`:                         false,
		`exists ["date", "X-Empty"]`:                               true,
		`exists ["date", "x-none"]`:                                false,
		`allof (size :over 100, size :under 1K, not false)`:        true,
		`anyof (false, size :over 1m)`:                             false,

		`header :value "gt" :comparator "i;ascii-numeric" "x-score" "9"`:                     true,
		`header :is :comparator "i;ascii-numeric" "x-score" "12"`:                            true,
		`header :value "gt" :comparator "i;ascii-numeric" "subject" "999999999999999999999"`: true,
		`header :is :comparator "i;ascii-numeric" "subject" "other text"`:                    true,
		`string :value "lt" "a" "_"`:                                                         true,
	})
}

func TestSizeAtItsLimit(t *testing.T) {
	m := newMail(letter)
	m.Size = 1024
	checkTests(t, m, map[string]bool{"size :over 1K": false, "size :under 1K": false, "size :over 1023": true})
}

func TestAddressTests(t *testing.T) {
	m := newMail(letter)
	checkTests(t, m, map[string]bool{
		`address "from" "zoe.roy@example.net"`:  true,
		`address :contains "from" "Zoë"`:        false,
		`address :domain "from" "example.net"`:  true,
		`address :localpart "to" "ann+news"`:    true,
		`address :localpart "cc" "odd one"`:     true,
		`address :user "to" "ann"`:              true,
		`address :detail "to" "news"`:           true,
		`address :detail "from" ""`:             false,
		`address :contains "to" "Team"`:         false,
		`address "to" "root"`:                   true,
		`address :localpart "to" "root"`:        false,
		`address :count "eq" ["to", "cc"] "4"`:  true,
		`envelope :detail "TO" "news"`:          true,
		`envelope :domain "from" "example.net"`: true,
		`envelope "from" ""`:                    false,
		`envelope "auth" "ann"`:                 true,
	})
	m.From = ""
	checkTests(t, m, map[string]bool{`envelope :domain "from" ""`: true, `envelope :count "eq" "from" "0"`: true})
}

func TestDateTests(t *testing.T) {
	checkTests(t, newMail(letter), map[string]bool{
		`date "date" "date" "2027-03-03"`:                            true,
		`date :originalzone "date" "date" "2027-03-02"`:              true,
		`date :originalzone "date" "zone" "-0500"`:                   true,
		`date :originalzone "date" "weekday" "2"`:                    true,
		`date :originalzone "date" "julian" "61466"`:                 true,
		`date :zone "+0000" "date" "iso8601" "2027-03-03T04:28:00Z"`: true,
		`date :zone "+0530" "received" "time" "10:00:05"`:            true,
		`date :index 1 :last "received" "minute" "29"`:               true,
		`date :matches "subject" "year" "*"`:                         false,
		`date :count "eq" "x-none" "year" "0"`:                       true,
		`date :matches "date" "era" "*"`:                             false,
		`currentdate "std11" "Wed, 03 Mar 2027 06:00:00 +0100"`:      true,
		`currentdate :zone "-0800" :value "lt" "date" "2027-03-03"`:  true,
	})
}

func TestBodyTests(t *testing.T) {
	checkTests(t, newMail(multipart), map[string]bool{
		`body :contains "crème brûlée"`:                              true,
		`body :text :contains "rich dessert"`:                        true,
		`body :text :contains ["hidden", "prices", "earlier"]`:       false,
		`body :text :contains "quoted text"`:                         true,
		`body :raw :contains "cr=E8me"`:                              true,
		`body :raw :contains "Subject: parts"`:                       false,
		`body :content "TEXT/html" :contains "hidden"`:               true,
		`body :content "application" :is "prices"`:                   true,
		`body :content "text/" :contains ""`:                         false,
		`body :content "" :contains "prices"`:                        true,
		`body :content "multipart" :contains "before the"`:           true,
		`body :content "multipart" :contains "after the"`:            true,
		`body :content "multipart" :contains ["--outer", "dessert"]`: false,
		`body :content "message/rfc822" :contains "earlier"`:         true,
		`body :content "message/rfc822" :contains "quoted"`:          false,
	})
	checkTests(t, newMail("Subject: a\n"), map[string]bool{`body :raw :contains ""`: false})
	checkTests(t, newMail("Subject: a\n\n"), map[string]bool{`body :raw :contains ""`: true})
}

func TestMIME(t *testing.T) {
	m := newMail(multipart)
	checkTests(t, m, map[string]bool{
		`header :mime :type "content-type" "multipart"`:                             true,
		`header :mime :subtype "content-type" "pdf"`:                                false,
		`header :mime :anychild :contenttype "content-type" "application/pdf"`:      true,
		`header :mime :anychild :type "content-disposition" "attachment"`:           true,
		`header :mime :anychild :param "FileName" "content-disposition" "menü.pdf"`: true,
		`header :mime :param "charset" :matches "content-type" "*"`:                 false,
		`address :mime :anychild "from" "old@example.com"`:                          true,
		`exists :mime :anychild "content-disposition"`:                              true,
		`exists :mime :anychild ["content-disposition", "subject"]`:                 false,
	})
	const note = `if header :mime :subtype :matches "content-type" "*" { set "s" "${s} ${1}"; }`
	const report = `reject "${s}";`
	checkOutcomes(t, m, map[string]string{
		`foreverypart {` + note + `}` + report:                                             "reject  mixed alternative plain html pdf rfc822",
		`foreverypart { foreverypart {` + note + `break; } }` + report:                     "reject  alternative plain",
		`foreverypart :name "a" { foreverypart {` + note + `break :name "a"; } }` + report: "reject  alternative",
		`foreverypart { stop; } discard;`:                                                  "keep",
		`foreverypart { if not header "subject" "parts" { discard; } }`:                    "keep",
		`foreverypart { extracttext :upper :first 4 "t"; set "s" "${s}${t}"; }` + report:   "reject CRèMRICHQUOT",
	})
}

func TestQuestions(t *testing.T) {
	checkTests(t, newMail(letter), map[string]bool{
		`mailboxexists ["Work", "Spam"]`:          true,
		`mailboxexists ["Work", "Play"]`:          false,
		`specialuse_exists "\\Junk"`:              true,
		`specialuse_exists "Spam" "\\Junk"`:       true,
		`specialuse_exists "Work" "\\Junk"`:       false,
		`specialuse_exists "" "\\Junk"`:           false,
		`specialuse_exists ["\\Junk", "\\Trash"]`: false,
		`environment "domain" "example.org"`:      true,
		`environment "phase" "during"`:            true,
		`environment :contains "remote-ip" ""`:    false,

		`valid_notify_method "mailto:a@b.example"`:                       true,
		`valid_notify_method ["mailto:a@b.example", "tel:1"]`:            false,
		`notify_method_capability "mailto:a@b.example" "Online" "maybe"`: true,
		`notify_method_capability "mailto:a" "online" "maybe"`:           false,
	})
}

func TestRegexSyntax(t *testing.T) {
	checkTests(t, newMail(letter), map[string]bool{
		`string :regex "Invoice 12" "^in[u-w]OICE [[:digit:]]{,2}$"`: true,
		`string :regex :comparator "i;octet" "Invoice" "^in"`:        false,
		`string :regex "A" "[^a]"`:                                   false,
		`string :regex "A" "[[:lower:]]"`:                            true,
		`string :regex "É" "é"`:                                      false,
		`string :regex "é" "^.$"`:                                    true,
		`string :regex "\\" "[\\-]"`:                                 true,
		`string :regex "]" "[]a]"`:                                   true,
		`string :regex "-" "[[.-.]]"`:                                true,
		`string :regex "1" "\\d"`:                                    false,
		`string :regex "a b)" "\\<b\\>)"`:                            true,
		`string :regex "ab" "\\<b"`:                                  false,
		"string :regex \"a\nb\" \"a.*b$\"":                           true,
		"string :regex \"a\nb\" \"^b\"":                              false,
	})
}

func randomText(random *rand.Rand, pieces ...string) string {
	var b strings.Builder
	for range random.IntN(8) {
		b.WriteString(pieces[random.IntN(len(pieces))])
	}
	return b.String()
}

func TestRegexSearchAgreesWithPackageRegexp(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	r := &run{}
	for range 3000 {
		key := randomText(random, "a", "b", "é", ".", "*", "+", "?", "|", "(a|b)", "(ab)", "^", "$", `\b`, `\B`, "[^a]", "{2}")
		x, err := compileRegex(key, false)
		if err != nil {
			continue
		}
		if len(x.program.Inst) > x.size {
			t.Errorf("%q has %d instructions, more than the estimate %d", key, len(x.program.Inst), x.size)
		}
		model := regexp.MustCompile(x.expression)
		for range 10 {
			text := randomText(random, "a", "b", "é", " ", "\n")
			if x.search(r, text) != model.MatchString(text) {
				t.Fatalf("%q in %q: want %v", key, text, model.MatchString(text))
			}
		}
	}
}

func TestGlobAgreesWithPackageRegexp(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	translate := strings.NewReplacer(`\*`, `\*`, "*", "(.*?)", "?", "(.)")
	for range 3000 {
		key := randomText(random, "a", "b", "*", "*", "?", `\*`)
		model := regexp.MustCompile("^" + translate.Replace(key) + "$")
		for range 10 {
			text := randomText(random, "a", "a", "b", "*")
			want := model.FindStringSubmatchIndex(text)
			got, found := compileGlob(key).match(&run{}, text, true)
			if found != (want != nil) || found && !slices.Equal(got, want) {
				t.Fatalf("%q on %q: got %v %v, want %v", key, text, got, found, want)
			}
		}
	}
}
