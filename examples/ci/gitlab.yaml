# Shows the plan of each merge request, and fails if the change is invalid or harmful. Add it to .gitlab-ci.yml.
# To get the plan as a comment, set the variable COMMENT_TOKEN to an access token with the scope api.
# Mask it, but clear "Protect variable"; see docs/reference/plans.md#forges.
poplin:
  image: golang:latest
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  variables:
    DOCUMENTS: . # the directory that the hosts follow, if it is not the top of the repository
    RELEASE: main # replace it by the tag or commit that your nodes run
    GIT_DEPTH: "0"
  script:
    - go install "github.com/poplin-net/poplin/cmd/poplin@$RELEASE"
    - poplin validate "$DOCUMENTS"
    # The first variable is set if the pipeline runs on the result of the merge.
    - base=${CI_MERGE_REQUEST_TARGET_BRANCH_SHA:-$CI_MERGE_REQUEST_DIFF_BASE_SHA}
    # Exit code 3 says that nodes would reject the change. The comment has the reason, and the last command fails.
    - poplin plan --base "$base" --exit-code=false -o markdown "$DOCUMENTS" >plan.md || [ $? = 3 ]
    - |
      if [ -n "${COMMENT_TOKEN:-}" ]; then
        curl --fail --silent --show-error --output /dev/null --data-urlencode body@plan.md \
          --header "PRIVATE-TOKEN: $COMMENT_TOKEN" \
          "$CI_API_V4_URL/projects/$CI_MERGE_REQUEST_PROJECT_ID/merge_requests/$CI_MERGE_REQUEST_IID/notes"
      else
        echo "No comment: this job has no COMMENT_TOKEN. If you have set that variable, clear 'Protect variable' in its settings."
        echo "The plan is below, and in the artifact plan.md."
      fi
    # A harmful change passes with the label harmful-ok, in the next pipeline.
    - |
      case ",${CI_MERGE_REQUEST_LABELS:-}," in
      *,harmful-ok,*) stop=false ;;
      *) stop=true ;;
      esac
    - poplin plan --base "$base" --fail-on harmful --exit-code="$stop" "$DOCUMENTS"
  artifacts:
    when: always
    expose_as: Poplin plan
    paths: [plan.md]
