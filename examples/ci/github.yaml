# Comments on each pull request with its plan, and fails if the change is invalid or harmful.
# Save it as .github/workflows/poplin.yaml. Gitea and Forgejo read it too; see docs/guides/review.md.
name: Poplin

on:
  pull_request:
    types: [opened, synchronize, reopened, labeled, unlabeled]

permissions:
  contents: read
  pull-requests: write

env:
  DOCUMENTS: . # the directory that the hosts follow, if it is not the top of the repository
  RELEASE: main # replace it by the tag or commit that your nodes run

jobs:
  review:
    runs-on: ubuntu-latest
    steps:
      # Hosts get neither submodules nor LFS, so the job does not fetch them.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false

      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false

      - name: Install Poplin
        run: go install "github.com/poplin-net/poplin/cmd/poplin@$RELEASE"

      - name: Validate
        run: poplin validate -o github "$DOCUMENTS"

      # Exit code 3 says that nodes would reject the change. The comment has the reason, and the last step fails.
      - name: Plan
        run: |
          base=$(git merge-base "origin/$GITHUB_BASE_REF" HEAD)
          echo "BASE=$base" >>"$GITHUB_ENV"
          poplin plan --base "$base" --exit-code=false -o markdown "$DOCUMENTS" >"$RUNNER_TEMP/plan.md" || [ $? = 3 ]
          tee -a "$GITHUB_STEP_SUMMARY" <"$RUNNER_TEMP/plan.md"

      # The token of a fork's pull request cannot comment. Its plan is in the log, and in the summary of the job (Gitea: from 1.27).
      - name: Comment
        if: github.event.pull_request.head.repo.full_name == github.repository && !contains(github.event.action, 'label')
        env:
          TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.pull_request.number }}
        run: |
          jq --raw-input --slurp '{body: .}' "$RUNNER_TEMP/plan.md" |
            curl --fail --silent --show-error --output /dev/null --data-binary @- \
              --header "Authorization: token $TOKEN" --header 'Content-Type: application/json' \
              "$GITHUB_API_URL/repos/$GITHUB_REPOSITORY/issues/$NUMBER/comments"

      - name: Stop a harmful change, unless it has the label harmful-ok
        env:
          STOP: ${{ !contains(github.event.pull_request.labels.*.name, 'harmful-ok') }}
        run: poplin plan --base "$BASE" --fail-on harmful --exit-code="$STOP" "$DOCUMENTS"
