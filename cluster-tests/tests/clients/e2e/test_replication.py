"""The console's panel of replicated buckets."""

from browser import expect


def test_panel_shows_role_and_problem(cluster, ui, bucket):
    cluster.admin("buckets", "replication", "setup", bucket, "--standby", "--force")
    cluster.admin("buckets", "replication", "promote", bucket, "--force")
    ui.open(f"buckets?search={bucket}")
    expect(ui.page.get_by_role("row").filter(has_text="primary")).to_contain_text("nothing is sent")
    ui.check()
    cluster.admin("buckets", "replication", "remove", bucket)
