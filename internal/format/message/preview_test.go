package message

import (
	"encoding/base64"
	"mime/quotedprintable"
	"strings"
	"testing"

	"golang.org/x/net/html"
	"pgregory.net/rapid"
)

func TestHTMLPreview(t *testing.T) {
	encodings := map[string]func(string) string{
		"8bit":   func(s string) string { return s },
		"base64": func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) },
		"quoted-printable": func(s string) string {
			var b strings.Builder
			w := quotedprintable.NewWriter(&b)
			w.Write([]byte(s))
			w.Close()
			return b.String()
		},
	}
	styles := "<style>" + strings.Repeat("a>b{color:red}\r\n", 8000) + "</style>"
	for _, tt := range []struct{ name, html, want string }{
		{"long styles", "<head>" + styles + "</head><p>Parcel", "Parcel"},
		{"inline image", `<img src="data:image/png;base64,` + strings.Repeat("QUJD", 50000) + `">Door`, "Door"},
		{"empty cells", strings.Repeat("<td> </td>", 20000) + "Cell", "Cell"},
		{"long comment", "<!--" + strings.Repeat("<p>no", 20000) + "-->Yes", "Yes"},
		{"character across blocks", strings.Repeat(" ", htmlBlock-1) + "äb", "äb"},
		{"charset in the document", `<meta charset="koi8-r">` + styles + "\xe4\xc9\xd3\xcb &euro;", "Диск €"},
		{"bare <", "<p>Battery < 10% &amp; 1<2</p>", "Battery < 10% & 1<2"},
		{"attributes", `<img alt="Shop > Orders" title=x><a href="y">Ship</a>ped`, "Shipped"},
		{"no end of the head", "<head><title>T</title><body>Backup</head> failed", "Backup failed"},
		{"empty title", "<head><title/></head>Text", "Text"},
		{"settings of Word", "<xml><o:PixelsPerInch>96</o:PixelsPerInch></xml>Text", "Text"},
		{"banner before the document", "External<html><head><title>T</title></head><body>Text", "External Text"},
		{"reply in Gmail", `Yes<div>On 6 January, Ann wrote:<br></div><blockquote class="gmail_quote">Meet?</blockquote>`, "Yes"},
		{"quotation with a source", "<blockquote cite=mid:1>Meet?</blockquote>Yes", "Yes"},
		{"class of another tag", `<blockquote><p class="quote">Indented</blockquote>text`, "Indented text"},
	} {
		for name, encode := range encodings {
			mail := "Content-Type: text/html\r\nContent-Transfer-Encoding: " + name + "\r\n\r\n" + encode(tt.html)
			for _, piece := range []int{0, 1000} {
				if got := parse(mail, piece).Preview; got != tt.want {
					t.Errorf("%s in %s: %q, want %q", tt.name, name, got, tt.want)
				}
			}
		}
	}
}

func TestPlainTextBeforeLongHTML(t *testing.T) {
	for plain, want := range map[string]string{"plain": "plain", " ": "html"} {
		mail := "Content-Type: multipart/alternative; boundary=b\n\n--b\n\n" + plain + "\n--b\nContent-Type: text/html\n\n" +
			strings.Repeat("<br>", htmlBlock) + "html\n--b--\n"
		if got := parse(crlf(mail), 0).Preview; got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestPreviewLikeLibrary: a preview has the characters that golang.org/x/net/html finds in broken
// HTML.
func TestPreviewLikeLibrary(t *testing.T) {
	pieces := []string{"a", "ä", " ", "<", "</", "<!", "<!--", "-->", "-", "=", `"`, "'", "/", "<p", "<p>", "</p>", "<b>", " alt=", "x>",
		"<style>", "</style>", "&amp;", "&#228;", "&lt"}
	rapid.Check(t, func(t *rapid.T) {
		doc := strings.Join(rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 20).Draw(t, "pieces"), "") + "."
		var want strings.Builder
		tokens, inStyle := html.NewTokenizer(strings.NewReader(doc)), false
		for kind := tokens.Next(); kind != html.ErrorToken; kind = tokens.Next() {
			token := tokens.Token()
			if kind == html.TextToken && !inStyle {
				want.WriteString(token.Data)
			}
			inStyle = kind == html.StartTagToken && token.Data == "style"
		}
		got := parse(htmlMail(doc), 0).Preview
		if strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(want.String(), " ", "") {
			t.Fatalf("%q: %q, want %q", doc, got, want.String())
		}
	})
}
