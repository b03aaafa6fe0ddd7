# Mail for alice+lists that the user's filter has kept goes to the mailbox "lists", if it exists.
require ["envelope", "fileinto", "mailbox", "subaddress", "variables"];
# A sender must not use the user's rights on mailboxes of others. "~" is Dovecot's escape character.
if envelope :detail :matches "to" ["Shared/*", "Other Users/*", "*~*"] {
  stop;
}
# Mail there would look like the user's own, or be deleted unseen.
if envelope :detail :is "to" [{{.}}] {
  stop;
}
if allof (envelope :detail :matches "to" "?*", mailboxexists "${0}") {
  fileinto "${0}";
}
