package capability

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/typo"
)

// wellKnown has the capabilities of Starling and of common backends that can be hidden, and the names
// that stand for all their variants.
var wellKnown = []string{
	"ACL", "ANNOTATE-EXPERIMENT-1", "APPENDLIMIT", "AUTH", "AUTH=CRAM-MD5", "AUTH=EXTERNAL", "AUTH=LOGIN",
	"AUTH=OAUTHBEARER", "AUTH=PLAIN", "AUTH=SCRAM-SHA-1", "AUTH=SCRAM-SHA-1-PLUS", "AUTH=SCRAM-SHA-256",
	"AUTH=SCRAM-SHA-256-PLUS", "AUTH=XOAUTH", "AUTH=XOAUTH2", "BINARY", "CATENATE", "CHILDREN", "COMPRESS",
	"COMPRESS=DEFLATE", "CONDSTORE", "CONTEXT", "CONTEXT=SEARCH", "CONTEXT=SORT", "CONVERT",
	"CREATE-SPECIAL-USE", "ENABLE", "ESEARCH", "ESORT", "FILTER", "FILTERS", "I18NLEVEL", "I18NLEVEL=1",
	"I18NLEVEL=2", "ID", "IDLE", "IMAP4", "IMAP4REV2", "IMAPSIEVE", "INPROGRESS", "JMAPACCESS", "LANGUAGE",
	"LIST-EXTENDED", "LIST-METADATA", "LIST-MYRIGHTS", "LIST-STATUS", "LITERAL+", "LITERAL-",
	"LOGIN-REFERRALS", "MAILBOX-REFERRALS", "MESSAGELIMIT", "METADATA", "METADATA-SERVER", "MOVE",
	"MULTIAPPEND", "MULTISEARCH", "NAMESPACE", "NOTIFY", "OBJECTID", "PARTIAL", "PREVIEW", "PREVIEW=FUZZY",
	"QRESYNC", "QUOTA", "QUOTA=RES-MAILBOX", "QUOTA=RES-MESSAGE", "QUOTA=RES-STORAGE", "QUOTASET", "REPLACE",
	"RIGHTS", "SASL-IR", "SAVEDATE", "SAVELIMIT", "SEARCH", "SEARCH=FUZZY", "SEARCHRES", "SNIPPET",
	"SNIPPET=FUZZY", "SORT", "SORT=DISPLAY", "SPECIAL-USE", "STATUS", "STATUS=SIZE", "THREAD",
	"THREAD=ORDEREDSUBJECT", "THREAD=REFERENCES", "THREAD=REFS", "UIDBATCHES", "UIDONLY", "UIDPLUS",
	"UNAUTHENTICATE", "UNSELECT", "URL-PARTIAL", "URLAUTH", "URLAUTH=BINARY", "UTF8", "UTF8=ACCEPT",
	"UTF8=ONLY", "WITHIN", "X-GM-EXT-1", "XAPPLEPUSHSERVICE", "XLIST",
}

// Corrections returns the well-known capabilities of which name may be a misspelling. A name that
// resembles none of them may be a backend's own.
func Corrections(name string) (list []string) {
	name = strings.ToUpper(name)
	if slices.Contains(wellKnown, name) {
		return nil
	}
	for _, known := range wellKnown {
		if isPrivate(name) == isPrivate(known) && typo.Resembles(name, known) {
			list = append(list, known)
		}
	}
	return list
}

// isPrivate tells a vendor's extension, such as XMOVE, from the standard one.
func isPrivate(name string) bool { return strings.HasPrefix(name, "X") }
