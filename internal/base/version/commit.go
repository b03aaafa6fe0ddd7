package version

// commit has the commit's Unix time and its hash, and "dirty" if files were changed, joined by hyphens.
// "git archive" fills in the placeholder. The Makefile lets the linker do so, because Go records no commit
// in a worktree of git.
var commit = "$Format:%ct-%H$"
