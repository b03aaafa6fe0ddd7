package imapwire

import (
	"reflect"
	"strings"
	"testing"
)

// readLanguage decodes one LANGUAGE command with the given arguments.
func readLanguage(t *testing.T, args string) ([]string, error) {
	t.Helper()
	d, _ := newDecoder("a LANGUAGE"+args+"\r\n", 64)
	if cmd, err := d.Command(); err != nil || cmd.Name != "LANGUAGE" {
		t.Fatal(cmd, err)
	}
	return d.Language()
}

func TestLanguage_RFC5255_3_5(t *testing.T) {
	for _, tt := range []struct {
		args string
		want []string
	}{
		{"", nil},
		{" de", []string{"de"}},
		{` "de-CH" fr-* * i-default DEFAULT`, []string{"de-CH", "fr-*", "*", "i-default", "DEFAULT"}},
		{" {2+}\r\nen", []string{"en"}},
		{strings.Repeat(" de", maxLanguages), strings.Split(strings.Repeat(" de", maxLanguages), " ")[1:]},
	} {
		got, err := readLanguage(t, tt.args)
		if err != nil || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%q: got %q, %v, want %q", tt.args, got, err, tt.want)
		}
	}
	for _, args := range []string{` ""`, " de-", " -de", " de_CH", " 1de", " overlongtag", ` "de fr"`, ` "d\"e"`, " (de)",
		strings.Repeat(" de", maxLanguages+1)} {
		if got, err := readLanguage(t, args); err == nil {
			t.Errorf("%q: got %q, want an error", args, got)
		}
	}
}

func FuzzLanguage(f *testing.F) {
	for _, args := range []string{"", " de fr-CH", ` "*" i-default`, " {2+}\r\nen", " de--x", " \xff"} {
		f.Add(args)
	}
	f.Fuzz(func(t *testing.T, args string) {
		d, _ := newDecoder("a LANGUAGE "+args+"\r\n", 64)
		if _, err := d.Command(); err != nil {
			return
		}
		ranges, err := d.Language()
		if err != nil {
			return
		}
		// The decoder must read the same ranges from a command that the encoder has written.
		e := new(Encoder)
		for _, r := range ranges {
			e.SP()
			e.AString(r)
		}
		if again, err := readLanguage(t, string(e.Buf)); err != nil || !reflect.DeepEqual(again, ranges) {
			t.Errorf("%q became %q, %v", ranges, again, err)
		}
	})
}
