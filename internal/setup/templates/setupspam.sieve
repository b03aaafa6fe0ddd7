# Mail that the spam filter has marked goes to Junk, unless the user's filter has filed it. It gets no
# vacation reply, and is forwarded only if the user's filter has filed it into INBOX.
require ["fileinto", "mailbox", "special-use"];
if anyof (header :is "X-Spam" "Yes", header :is "X-Spam-Flag" "YES") {
  fileinto :specialuse "\\Junk" :create "Junk";
}
