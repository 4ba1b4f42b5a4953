"""What all modules share: how they reach the cluster, run operations and end."""

from ansible.module_utils.basic import AnsibleModule, env_fallback

from .api import Client, Error, path, read_token

OPTIONS = dict(
    api=dict(type="list", elements="str", required=True, fallback=(env_fallback, ["POLLUX_API"])),
    ca_file=dict(type="path", required=True, fallback=(env_fallback, ["POLLUX_CA_FILE"])),
    token_file=dict(type="path", no_log=False, fallback=(env_fallback, ["POLLUX_API_TOKEN_FILE"])),
    token=dict(type="str", no_log=True),
    timeout=dict(type="int", default=600),
)


class Task:
    """One run of a module."""

    def __init__(self, module):
        self.module, self.params, self.check_mode = module, module.params, module.check_mode
        self.result = dict(changed=False)
        token = read_token(self.params["token"], self.params["token_file"])
        module.no_log_values.add(token)
        self.api = Client(self.params["api"], self.params["ca_file"], token, self.params["timeout"])

    def try_out(self, route, body, method="POST"):
        """Has the cluster check an operation, which changes nothing."""
        return self.api.ask(method, path(*route), dict(body, dry_run=True))

    def operate(self, route, body, method="POST"):
        """Runs an operation; in check mode it is tried out."""
        try:
            answer = self.try_out(route, body, method) if self.check_mode else self.api.ask(method, path(*route), body)
        except Error as e:
            self.result["changed"] |= e.code in ("timeout", "outcome_unknown") and not self.check_mode
            raise
        self.result["changed"] = True
        for warning in answer.get("warnings") or []:
            self.module.warn(warning)
        return answer

    def differs(self, before, after):
        """Notes what --diff shows, and returns whether there is a difference."""
        if self.module._diff:
            self.result["diff"] = dict(before=before, after=after)
        return before != after


def run(work, options, **rules):
    """Is the main function of a module. work gets the Task."""
    module = AnsibleModule(dict(OPTIONS, **options), supports_check_mode=True, **rules)
    task = None
    try:
        task = Task(module)
        work(task)
    except Error as e:
        module.fail_json(msg=str(e), code=e.code, changed=bool(task and task.result["changed"]))
    module.exit_json(**task.result)
