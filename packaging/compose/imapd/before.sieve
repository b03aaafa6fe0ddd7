# Mail that the spam filter has marked goes to Junk. All other mail goes through the user's filter.
require ["fileinto", "special-use"];
if anyof (header :is "X-Spam" "Yes", header :is "X-Spam-Flag" "YES") {
  fileinto :specialuse "\\Junk" "Junk";
}
