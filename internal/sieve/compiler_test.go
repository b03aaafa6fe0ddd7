package sieve

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func repeat(count int, format string) string {
	var b strings.Builder
	for i := range count {
		b.WriteString(strings.ReplaceAll(format, "#", fmt.Sprint(i)))
	}
	return b.String()
}

var faultyScripts = map[string]string{
	"keep;\n\nstop":                        `line 3: stop has no closing ";"`,
	"keep\nstop;":                          `line 1: unexpected "stop" after keep`,
	"if true {\nkeep;\n":                   `line 1: the block of if has no closing "}"`,
	"keep;\n}":                             `line 2: expected a command, but found "}"`,
	"fileinto “Work”;":                     `but found "“"`,
	"\nfileinto \"a\n\n":                   "line 2: the string has no closing quote",
	"reject text:\na\n":                    "line 1: the text has no closing line",
	"reject text: a\n.\n;":                 `"text:" must be at the end`,
	"/*\n*/ /*/":                           "line 2: the comment has no closing",
	"keep;\n\x00":                          "line 2: the script has a NUL",
	"if size :over 9999999999G {}":         "not a valid number",
	"if size :over 1x {}":                  "not a valid number",
	`if exists ["a",] {}`:                  "expected a string",
	"\nmove;":                              `line 2: "move" is not a known command`,
	"if\nspam {}":                          `line 2: "spam" is not a known test`,
	`keep; require "copy";`:                "require must come before",
	`require "editheader";`:                `"editheader" is not supported`,
	"if true {} else {} else {}":           "else must follow",
	"if (true) {}":                         "if needs one test",
	"if anyof true {}":                     "anyof needs a list",
	"if true;":                             "if needs a block",
	"stop {}":                              "stop cannot have a block",
	"keep\n:copy;":                         "line 2: keep has no tag :copy",
	`fileinto "a" :copy;`:                  ":copy must come before",
	`fileinto;`:                            "fileinto lacks its mailbox",
	`fileinto ["a", "b"];`:                 "expects a string as its mailbox",
	`fileinto "a" "b";`:                    "too many arguments",
	`fileinto :specialuse "Junk" "a";`:     "not a special-use attribute",
	`vacation :days "1" "a";`:              ":days must be followed by a number",
	`vacation :days 1 :seconds 1 "a";`:     "both :days and :seconds",
	`vacation :from "me" "a";`:             "not a valid address",
	`redirect "a@b.example, c@b.example";`: "not a valid address",
	"redirect \"a@b.example\nDATA\";":      "not a valid address",
	`if header :last "a" "b" {}`:           ":last needs :index",
	`if header :index 0 "a" "b" {}`:        "counts from 1",
	`if header :type "a" "b" {}`:           ":type needs :mime",
	`if exists :anychild "a" {}`:           ":anychild needs :mime",
	`if header :value "is" "a" "b" {}`:     `the relation "is"`,
	`if address "Subject" "b" {}`:          "has no addresses",
	`if envelope "cc" "b" {}`:              `no part "cc"`,
	`if size 1 {}`:                         ":over or :under",
	`if string :regex "" "(a)\\1" {}`:      "backreferences",
	`if string :regex "" "[a" {}`:          `closing "]"`,
	`if string :regex "" "(?i)a" {}`:       "not POSIX",
	`set "1" "a";`:                         "not a valid name",
	`set :lower :upper "a" "b";`:           "both :lower and :upper",
	`set "a" "${env.home}";`:               `the namespace "env"`,
	`set "a" "${99999}";`:                  "no match variable",
	`set "a" "${unicode:D800}";`:           "not a Unicode character",
	`set "a" ""; global "a";`:              "before it is declared",
	`include "${a}";`:                      "cannot have a variable",
	`break;`:                               "not inside foreverypart",
	`foreverypart { break :name "a"; }`:    `with the name "a"`,
	`extracttext "a";`:                     "not inside foreverypart",
	`notify "xmpp:a@b.example";`:           `does not begin with "mailto:"`,
	`notify "mailto:?subject=a";`:          "no recipient",
	`if ihave "copy" { move; }`:            "not a known command",
	`if ihave "other" {} redirect "a";`:    "not a valid address",

	`notify :importance "0" "mailto:a@b.example";`:                "the importance",
	`if string :comparator "i;ascii-numeric" :matches "1" "1" {}`: "cannot be used with :matches",
	`if string :comparator "i;basic" "1" "1" {}`:                  "is not supported",

	"if " + repeat(maxNesting, "not ") + "true {}":                  "nested more than",
	repeat(maxLoops+1, "foreverypart {") + repeat(maxLoops+1, "}"):  "nested more than",
	repeat(maxVariables+1, `set "v#" "";`):                          "more than 255 variables",
	`if string :regex "" "` + repeat(100, "a{1000}") + `" {}`:       "it is too large",
	repeat(100, `if string :regex "" "a{1000}" {}`):                 "expressions of the script are too large",
	`redirect "` + strings.Repeat("a", maxAddress) + `@b.example";`: "too long",
	strings.Repeat(" ", MaxScriptSize):                              "larger than 256 KiB",
}

func TestCompileErrors(t *testing.T) {
	for text, want := range faultyScripts {
		_, err := Compile(requireAll + text)
		_, isFault := errors.AsType[*Error](err)
		if !isFault || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100q: got %v, want %s", text, err, want)
		}
	}
}

// Each extension is needed for its feature, and is enough for it.
func TestExtensionsMustBeRequired(t *testing.T) {
	uses := map[string]string{
		"body":                       `if body "a" {}`,
		"comparator-i;ascii-numeric": `if header :comparator "i;ascii-numeric" "a" "1" {}`,
		"copy":                       `redirect :copy "a@b.example";`,
		"date":                       `if currentdate "year" "1" {}`,
		"duplicate":                  `if duplicate {}`,
		"encoded-character":          `redirect "a${hex:40}b.example";`,
		"enotify":                    `notify "mailto:a@b.example";`,
		"envelope":                   `if envelope "to" "a" {}`,
		"environment":                `if environment "name" "a" {}`,
		"ereject":                    `ereject "a";`,
		"extracttext":                `require ["variables", "foreverypart"]; foreverypart { extracttext "a"; }`,
		"fileinto":                   `fileinto "a";`,
		"foreverypart":               `foreverypart {}`,
		"ihave":                      `if ihave "other" {}`,
		"imap4flags":                 `keep :flags "a";`,
		"include":                    `return;`,
		"index":                      `if header :index 1 "a" "b" {}`,
		"mailbox":                    `require "fileinto"; fileinto :create "a";`,
		"mime":                       `if exists :mime "a" {}`,
		"regex":                      `if header :regex "a" "b" {}`,
		"reject":                     `reject "a";`,
		"relational":                 `if header :count "eq" "a" "1" {}`,
		"special-use":                `if specialuse_exists "\\Junk" {}`,
		"subaddress":                 `if address :detail "to" "a" {}`,
		"vacation":                   `vacation "a";`,
		"vacation-seconds":           `vacation :seconds 1 "a";`,
		"variables":                  `set "a" "b";`,
	}
	for _, extension := range Extensions {
		if newCompiler().enabled[extension] {
			continue
		}
		_, err := Compile(uses[extension])
		if err == nil {
			t.Errorf("%s is not needed for %q", extension, uses[extension])
		}
		mustCompile(t, fmt.Sprintf("require %q; %s", extension, uses[extension]))
	}
	if !slices.IsSorted(Extensions) {
		t.Error("Extensions is not sorted")
	}
}

func TestFilesAsEditorsSaveThem(t *testing.T) {
	mustCompile(t, "\ufeffkeep;\r\n# caf\xe9 without a line end")
	for _, text := range []string{"\xff\xfek\x00", "\xfe\xff\x00k", "k\x00e\x00"} {
		_, err := Compile(text)
		if err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestStrings(t *testing.T) {
	checkOutcomes(t, newMail(letter), map[string]string{
		`REJECT /* a * b */ "q\"\\\z";`:             `reject q"\z`,
		"reject \"a\nb\r\nc\";":                     "reject a\r\nb\r\nc",
		"reject TEXT: # why\r\n..a\n.b\r\n\n.\r\n;": "reject .a\r\n.b\r\n\r\n",
		`reject "${hex:41 4}${UNICODE: e9 }";`:      "reject A\x04é",
		`reject "${hex:414}${hex:}${hex:4";`:        "reject ${hex:414}${hex:}${hex:4",
		`set "a" "b"; reject "${hex:24}{a}";`:       "reject b",
	})
}

func TestIhave(t *testing.T) {
	for text, want := range map[string]string{
		`if ihave "reject" { reject "a"; }`:                    "rejected",
		`if ihave ["reject", "other"] { reject "a"; other; }`:  "",
		`if allof (ihave "other", othertest :x "a") { stop; }`: "",
		`if not ihave "other" { stop; } keep :other;`:          "",
		`if ihave "variables" { error "wrong"; }`:              "",
		"if ihave \"other\" {}\nother;":                        `line 2: "other" is not a known command`,
		`if not ihave "other" { error "needs other"; }`:        `line 1: the script reports the error "needs other"`,
	} {
		result, err := mustCompile(t, `require "ihave";`+text).Run(newMail(letter))
		got := ""
		if err != nil {
			got = err.Error()
		} else if result.Rejection != nil {
			got = "rejected"
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestDescribe(t *testing.T) {
	got := mustCompile(t, requireAll+`
		if false { redirect "Bob <bob@example.com>"; } else { redirect "bob@example.com"; }
		foreverypart { redirect "${a}@example.com"; }
		notify "mailto:bob@example.com?cc=eve%40example.com&body=${a}";
		notify "mailto:bob@example.com?${a}";
		include :optional :global "site";
		fileinto :create "A"; fileinto :specialuse "\\Junk" "B"; fileinto "${a}";
		vacation "away";`).Describe()
	want := Description{
		Redirects: []Target{{"bob@example.com", false}, {"${a}@example.com", true}},
		Notifications: []Target{
			{"bob@example.com", false}, {"eve@example.com", false}, {"mailto:bob@example.com?${a}", true},
		},
		Vacation:  true,
		Includes:  []Include{{Name: "site", Global: true, Optional: true}},
		Mailboxes: []Mailbox{{Name: "A", Create: true}, {Name: "B", Use: `\Junk`}},
	}
	if !reflect.DeepEqual(got, want) || !got.Sends() {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	if mustCompile(t, "keep;").Describe().Sends() {
		t.Error("keep sends")
	}
}

func TestMemoryIsNearTheHeap(t *testing.T) {
	heap := func() int {
		runtime.GC()
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for name, text := range map[string]string{
		"rules":     rules(1000),
		"commands":  requireAll + repeat(20_000, "keep;"),
		"keys":      `if header "a" [` + repeat(20_000, `"k#",`) + `""] {}`,
		"wildcards": `if header :matches "a" "` + repeat(30_000, "*a?") + `" {}`,
		"variables": requireAll + `set "a" "` + repeat(30_000, "${a}") + `";`,
		"regex":     requireAll + repeat(2000, `if header :regex "a" "^[a-f]+(x|yz)#" {}`),
	} {
		before := heap()
		s := mustCompile(t, text)
		used := heap() - before + len(text)
		if s.Memory() < used*2/3 || s.Memory() > used*4 {
			t.Errorf("%s: the estimate is %d, the heap %d", name, s.Memory(), used)
		}
	}
}
